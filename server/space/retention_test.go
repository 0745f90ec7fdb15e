package space

import (
	"context"
	"errors"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"

	"github.com/coordd/coordd/api/errs"
)

// cluster is the history that the members of a test share. It has one revision per tick of virtual
// time.
type cluster struct {
	begun time.Time
	tick  time.Duration

	mu          sync.Mutex // guards the fields below
	leader      int
	still       int64 // the revision at which the writes ended; 0 = they continue
	compacted   int64
	compactions []compaction
	failing     error
}

type compaction struct {
	at  time.Duration
	rev int64
}

func newCluster(tick time.Duration) *cluster {
	return &cluster{begun: time.Now(), tick: tick, compacted: -1}
}

func (c *cluster) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// at returns the revision that was current at a time after the start.
func (c *cluster) at(d time.Duration) int64 { return 1 + int64(d/c.tick) }

// run runs the compaction of a member until the test ends or stop is called.
func (c *cluster) run(t *testing.T, p Retention, member int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- AutoCompact(ctx, p, node{c, member}, zaptest.NewLogger(t)) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// node is a member of a cluster.
type node struct {
	*cluster
	i int
}

// Aged knows no stored times.
func (node) Aged(_, _ time.Time) int64 { return 0 }

func (node) TrustsClock(context.Context, time.Duration) bool { return false }

func (n node) IsLeader() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader == n.i
}

func (n node) Revisions() (current, compacted int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if current = n.still; current == 0 {
		current = n.at(time.Since(n.begun))
	}
	return current, n.compacted
}

func (n node) Compact(_ context.Context, rev int64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.failing != nil:
		return n.failing
	case rev <= n.compacted:
		return errs.ErrCompacted
	}
	n.compacted = rev
	n.compactions = append(n.compactions, compaction{time.Since(n.begun), rev})
	return nil
}

// With a period, the first compaction happens after the period, and the next ones after the
// interval. Each keeps the period and little more.
func TestPeriod(t *testing.T) {
	for _, period := range []time.Duration{2 * time.Second, 30 * time.Minute, time.Hour, 5 * time.Hour, 1000 * time.Hour} {
		t.Run(period.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := Retention{Period: period}
				c := newCluster(period / 2000)
				stop := c.run(t, p, 0)
				interval := min(period, time.Hour)
				time.Sleep(period + 5*interval + interval/2)
				stop()
				if len(c.compactions) < 5 || len(c.compactions) > 6 {
					t.Fatalf("%d compactions", len(c.compactions))
				}
				next := period
				for _, x := range c.compactions {
					if x.at < next || x.at > next+p.step() {
						t.Errorf("compaction after %v, want %v", x.at, next)
					}
					if newest, oldest := c.at(x.at-period), c.at(x.at-period-p.step()); x.rev > newest || x.rev < oldest {
						t.Errorf("compaction at revision %d after %v, want %d to %d", x.rev, x.at, oldest, newest)
					}
					next = x.at + interval
				}
			})
		})
	}
}

// With a number of revisions, that many are readable before the current one.
func TestRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(time.Second)
		stop := c.run(t, Retention{Revisions: 1000}, 0)
		time.Sleep(21 * time.Minute)
		stop()
		want := []compaction{{20 * time.Minute, 201}} // there are no 1000 revisions before
		if len(c.compactions) != 1 || c.compactions[0] != want[0] {
			t.Errorf("got %v, want %v", c.compactions, want)
		}
	})
}

// The leader changes more often than the history is compacted, and nobody leads twice. Each new leader
// continues with what it recorded as a follower. Only a member that was restarted has to wait.
func TestChangesOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const period = 10 * time.Minute
		c := newCluster(time.Second)
		stops := make([]func(), 30)
		for i := range stops {
			stops[i] = c.run(t, Retention{Period: period}, i)
		}
		for i := range stops {
			c.set(func() { c.leader = i })
			time.Sleep(3 * time.Minute)
			if now := time.Since(c.begun); now > 2*period+time.Minute {
				if _, compacted := (node{c, 0}).Revisions(); compacted < c.at(now-2*period-time.Minute) {
					t.Fatalf("after %v, compacted at revision %d only", now, compacted)
				}
			}
		}
		restarted := time.Since(c.begun)
		stops[0]()
		stops[0] = c.run(t, Retention{Period: period}, 0)
		c.set(func() { c.leader, c.compactions = 0, nil })
		time.Sleep(period + time.Minute)
		for _, stop := range stops {
			stop()
		}
		if len(c.compactions) != 1 || c.compactions[0].at < restarted+period || c.compactions[0].rev > c.at(restarted)+60 {
			t.Errorf("after a restart at %v: %v", restarted, c.compactions)
		}
	})
}

// A failed compaction is repeated soon.
func TestFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(time.Second)
		c.failing = errors.New("no quorum")
		stop := c.run(t, Retention{Period: 5 * time.Hour}, 0)
		time.Sleep(5*time.Hour + time.Minute)
		c.set(func() { c.failing = nil })
		time.Sleep(6 * time.Minute)
		stop()
		if len(c.compactions) != 1 {
			t.Errorf("%d compactions", len(c.compactions))
		}
	})
}

// Without writes there are no more compactions, so an idle cluster writes nothing to its log.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(time.Second)
		c.still = 100
		stop := c.run(t, Retention{Period: time.Second}, 0)
		time.Sleep(time.Hour)
		stop()
		if len(c.compactions) != 1 || c.compactions[0].rev != 100 {
			t.Errorf("got %v", c.compactions)
		}
	})
}

// Extreme settings cause neither a panic nor much work or memory.
func TestExtremePolicies(t *testing.T) {
	for _, p := range []Retention{{}, {Period: 1}, {Period: math.MaxInt64}, {Period: 10 * 365 * 24 * time.Hour}, {Revisions: 1}, {Revisions: math.MaxInt64}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(time.Second)
			stop := c.run(t, p, 0)
			time.Sleep(time.Second)
			stop()
			if p == (Retention{}) {
				return
			}
			if p.step() < shortestStep {
				t.Errorf("%+v: a step takes %v", p, p.step())
			}
			k := compactor{policy: p, member: node{c, 0}, lg: zaptest.NewLogger(t)}
			most := 0
			for i := range 3 * maxSamples {
				k.step(t.Context(), c.begun.Add(time.Duration(i)*min(p.step(), math.MaxInt64/(3*maxSamples))))
				most = max(most, len(k.samples))
			}
			if p.Period < math.MaxInt64 && most > maxSamples+2 {
				t.Errorf("%+v: %d samples", p, most)
			}
		})
	}
}
