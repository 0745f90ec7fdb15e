package group_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/clock"
)

var seeds = flag.Uint64("group.seeds", 4, "number of seeds for TestFaults")

// TestFaults checks the guarantees of the package. The seed selects the faults, but not the order
// of goroutines.
func TestFaults(t *testing.T) {
	testenv.SkipLong(t)
	first := testenv.SeedOr(t, 0)
	for i := range *seeds {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &storm{world: newWorld(t, 3), random: rand.New(rand.NewPCG(testenv.SeedOr(t, first+i), 0)), count: 16}
				s.follow()
				for range 40 {
					s.fault()
					pass(s.upTo(3 * time.Second))
				}
				s.checkRecovery()
				s.locked(s.checkCalls)
			})
		})
	}
}

// storm is a world with random faults.
type storm struct {
	*world
	random *rand.Rand
	count  int // of the shards of new instances
	live   []victim

	calls    []*call // guarded by mu, like followed
	followed []group.Instance[string]
}

type victim struct {
	*process
	*host
	count int
	bug   bug
}

// bug is what the functions of an instance do wrong.
type bug int

const (
	none   bug = iota
	fails      // odd shards return errors
	hangs      // odd shards ignore the end of their context for a while
	panics     // a function ends the process after a second, which the cluster sees as a kill
)

// call is one call of the function of a shard.
type call struct {
	host         *host
	count, shard int
	token        int64
	written      int64 // revision of the last write that the fence has admitted
	begin, end   time.Time
	failed       bool
	late         bool // as the host was at the end
}

func (s *storm) upTo(d time.Duration) time.Duration { return time.Duration(s.random.Int64N(int64(d))) }

func (s *storm) follow() {
	go func() {
		for all := range s.group(s.c).Watch(s.t.Context()) {
			s.locked(func() { s.followed = all })
		}
	}()
}

func (s *storm) start(b bug) {
	node, count := s.Node(s.random.IntN(3)), s.count
	faults := testconn.Faults{Lost: 0.1, Late: 0.3, Broken: 0.02, Delay: ttl}
	h := &host{
		Conn:    testconn.New(s.t, node.Conn(), s.random.Uint64(), faults),
		latency: s.upTo(100 * time.Millisecond), skew: []int64{-3, 0, 0, 1, 10}[s.random.IntN(5)],
	}
	h.late.Store(h.skew > 1) // the margin of a session covers an eighth
	crashed, crash := context.WithCancel(context.Background())
	p := s.serve(s.over(h), count, func(ctx context.Context, shard int) error {
		this := &call{host: h, count: count, shard: shard, token: concurrency.Token(ctx), begin: time.Now()}
		var hang time.Duration
		switch {
		case b == panics:
			defer time.AfterFunc(time.Second, crash).Stop()
		case b == hangs && shard%2 == 1:
			hang = 2 * ttl
		case b == fails && shard%2 == 1:
			this.failed = true
		}
		if s.work(ctx, node.Client(), this, hang); this.failed {
			return errBroken
		}
		return nil
	})
	context.AfterFunc(crashed, func() { h.Cut(); p.stop() })
	s.live = append(s.live, victim{p, h, count, b})
}

// work writes with the fence, also once after the end of its context. It returns within 200 ms of
// that end, unless it hangs or its host is paused. The session of a function that hangs may expire.
func (s *storm) work(ctx context.Context, c *client.Client, this *call, hang time.Duration) {
	s.locked(func() { s.calls = append(s.calls, this) })
	for last := false; !last; {
		if last = this.failed || clock.Sleep(ctx, ttl) != nil; last {
			pass(hang)
		}
		pass(180 * time.Millisecond)
		this.host.awake()
		brief, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
		r, _ := c.Txn(brief).If(concurrency.Holds(ctx)).Then(client.OpPut("data", "")).Commit() // may fail
		if cancel(); r.GetSucceeded() {
			s.locked(func() { this.written = r.Header.Revision })
		}
		last = last || ctx.Err() != nil
	}
	s.locked(func() { this.end, this.late = time.Now(), this.host.late.Load() || hang > 0 })
}

func (s *storm) fault() {
	for len(s.live) < 3 {
		s.start(none)
	}
	i := s.random.IntN(len(s.live))
	switch v := s.live[i]; s.random.IntN(18) {
	case 0: // a kill
		v.Cut()
		fallthrough
	case 1, 2, 3, 4:
		v.stop()
		s.live = slices.Delete(s.live, i, i+1)
	case 5:
		v.late.Store(true)
		v.resume.Store(time.Now().Add(s.upTo(2 * ttl)).UnixNano())
	case 6:
		v.Cut()
	case 7:
		s.Isolate(i % 3)
		pass(s.upTo(2 * ttl))
		s.Heal(i % 3)
	case 8:
		s.count = 16 + 7 - s.count
	case 9:
		_, _ = s.c.Compact(s.t.Context(), s.revision()) // fails if nothing was written
	case 10, 11, 12:
		s.start(fails + bug(s.random.IntN(3)))
	case 13: // a crash loop
		for range 4 {
			s.start(none)
			pass(s.upTo(2 * time.Second))
			last := s.live[len(s.live)-1]
			last.Cut()
			last.stop()
			s.live = s.live[:len(s.live)-1]
		}
	default:
		s.start(none)
	}
}

// checkRecovery ends the faults and the rollout, and expects a settled group.
func (s *storm) checkRecovery() {
	s.start(none)
	var all []*process
	for _, v := range s.live {
		if v.Calm(); v.count == s.count && v.bug == none {
			all = append(all, v.process)
		} else {
			v.stop()
		}
	}
	pass(5 * ttl)
	s.settle(s.count, all...)
	want := s.instances(len(all))
	s.locked(func() {
		if !reflect.DeepEqual(s.followed, want) {
			s.t.Errorf("the follower has %v, want %v", s.followed, want)
		}
	})
	for _, p := range all {
		p.stop()
		s.wantEnd(p, context.Canceled)
	}
	s.instances(0)
}

// checkCalls compares all calls that must exclude each other.
func (s *storm) checkCalls() {
	if !slices.ContainsFunc(s.calls, func(c *call) bool { return c.written > 0 }) {
		s.t.Error("the fence has admitted no write")
	}
	for _, a := range s.calls {
		for _, b := range s.calls {
			switch {
			case a == b || a.token > b.token || a.count == b.count && a.shard != b.shard:
			case a.token == b.token && a.host == b.host && a.failed: // world.serve checks that they do not overlap
			case a.token == b.token:
				s.t.Fatalf("two calls have one token:\n%+v\n%+v", a, b)
			case a.written > b.token:
				s.t.Fatalf("the fence has admitted a former owner:\n%+v\n%+v", a, b)
			case !a.late && a.end.After(b.begin):
				s.t.Fatalf("two calls overlap without a pause or a slow clock:\n%+v\n%+v", a, b)
			}
		}
	}
}
