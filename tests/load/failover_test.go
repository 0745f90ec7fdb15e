package load_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	killsFlag = flag.Int("kills", 2, "number of times that TestKilledLeader kills the leader")
	etcdFlag  = flag.String("etcd", "", "path of etcd's server, which TestKilledLeader measures in turn with coordd")
)

func TestMain(m *testing.M) { cluster.Main(m) }

const (
	killClients = 64
	// electionTimeout is the default of both servers.
	electionTimeout = time.Second
	// putLimit is longer than the time after which a server answers in any case.
	putLimit = time.Minute
	// loadTime is the time of load before each kill, and after the next election.
	loadTime = time.Second
	// quickElection is an election that leaves the interrupted writes enough time, even on a busy
	// machine. Servers answer after 7 s in any case.
	quickElection = 3 * time.Second
)

// TestKilledLeader kills the leader of three members again and again while 64 clients write through
// the other two. It prints how long the interrupted writes took, and how many failed. No write to
// coordd may fail, no acknowledged write may be lost, and none may be carried out twice.
func TestKilledLeader(t *testing.T) {
	if *etcdFlag != "" { // the run is a comparison of speed
		cluster.WithoutSelfChecks(t)
	}
	systems := []*killed{{name: "coordd", c: cluster.New(t, 3)}}
	if *etcdFlag != "" {
		t.Setenv("COORDD_BINARY", *etcdFlag)
		systems = append(systems, &killed{name: "etcd", c: cluster.New(t, 3)})
	}
	for range *killsFlag {
		for _, s := range systems {
			for !s.round(t) {
			}
		}
	}
	for _, s := range systems {
		s.check(t)
		t.Log(s.report())
	}
	if s := systems[0]; s.unexpected != nil {
		t.Errorf("a write failed although the members elected the next leader quickly: %v", s.unexpected)
	}
}

// killed is a system whose leaders are killed.
type killed struct {
	name    string
	c       *cluster.Cluster
	writers [killClients]killWriter

	elections []time.Duration // from each kill to the first answer in the next term
	answers   []time.Duration // from the kill to the answer or error of each interrupted write
	failures  int             // interrupted writes without an answer, whose outcome is unknown
	// unexpected is the error of a write that failed although the election was quick.
	unexpected error
}

// killWriter writes to one key, one request at a time.
type killWriter struct {
	acked, failed int64 // numbers of writes in all rounds
	writes        []killWrite
}

// killWrite is a write of the current round.
type killWrite struct {
	begin, end time.Time
	term       uint64 // of the member that answered
	err        error
}

func killKey(writer int) string { return fmt.Sprintf("failover/%02d", writer) }

// run writes until ctx ends, and then waits for the last answer. It calls started after the first.
func (w *killWriter) run(ctx context.Context, c *clientv3.Client, key string, started func()) {
	started = sync.OnceFunc(started)
	for ctx.Err() == nil {
		put, cancel := context.WithTimeout(context.WithoutCancel(ctx), putLimit)
		one := killWrite{begin: time.Now()}
		r, err := c.Put(put, key, "value")
		cancel()
		one.end, one.err = time.Now(), err
		if err != nil {
			w.failed++
		} else {
			w.acked++
			one.term = r.Header.RaftTerm
		}
		w.writes = append(w.writes, one)
		started()
	}
}

// answer is the answer to a write of probe.
type answer struct {
	at   time.Time
	term uint64
}

// probe starts a write every 50 ms until one is answered, and returns that answer. The writers
// cannot show when the next leader serves: all their requests may wait for the last one.
func probe(t *testing.T, c *clientv3.Client) answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.StartLimit)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	answers := make(chan answer, 1)
	ticks := time.NewTicker(50 * time.Millisecond)
	defer ticks.Stop()
	for {
		probes.Go(func() {
			if r, err := c.Put(ctx, "failover/probe", ""); err == nil {
				select {
				case answers <- answer{time.Now(), r.Header.RaftTerm}:
				default: // another one was faster
				}
			}
		})
		select {
		case a := <-answers:
			return a
		case <-ticks.C:
		case <-ctx.Done():
			t.Fatal("no leader answered after the kill")
		}
	}
}

// round kills the leader once, under load, and starts it again. It reports false if another member
// had become the leader before the kill.
func (s *killed) round(t *testing.T) bool {
	t.Helper()
	leader := s.c.Leader(t)
	var others []int
	for i, m := range s.c.Members {
		if m != leader {
			others = append(others, i)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var busy, started sync.WaitGroup
	started.Add(len(s.writers))
	for i := range s.writers {
		w, c := &s.writers[i], s.c.Etcd(t, others[i%len(others)])
		w.writes = w.writes[:0]
		busy.Go(func() {
			w.run(ctx, c, killKey(i), started.Done)
			_ = c.Close() // the cluster closes it again
		})
	}
	started.Wait()
	time.Sleep(loadTime)
	prober := s.c.Etcd(t, others...)
	before := probe(t, prober)
	kill := time.Now()
	leader.Kill()
	next := probe(t, prober)
	time.Sleep(loadTime)
	stop()
	busy.Wait()
	leader.Restart(t)
	if next.term == before.term {
		return false
	}
	s.count(t, before.term, kill, next.at)
	return true
}

// count finds the writes that the kill interrupted: those that began before the first answer in the
// next term, and were not answered in the term before.
func (s *killed) count(t *testing.T, term uint64, kill, first time.Time) {
	t.Helper()
	for _, w := range s.writers {
		for _, one := range w.writes {
			if one.term > term && one.end.Before(first) { // faster than the probe
				first = one.end
			}
		}
	}
	s.elections = append(s.elections, first.Sub(kill))
	interrupted, failed := 0, 0
	quick := first.Sub(kill) < quickElection
	for _, w := range s.writers {
		for _, one := range w.writes {
			if one.err != nil && quick {
				s.unexpected = one.err
			}
			if one.end.Before(kill) || one.begin.After(first) || one.err == nil && one.term == term {
				continue
			}
			interrupted++
			s.answers = append(s.answers, one.end.Sub(kill))
			if one.err != nil {
				failed++
			}
		}
	}
	s.failures += failed
	t.Logf("%s: first answer of the next leader after %v; %d writes interrupted, %d failed", s.name, first.Sub(kill).Round(time.Millisecond), interrupted, failed)
}

// check checks that each acknowledged write was carried out once, and others at most once.
func (s *killed) check(t *testing.T) {
	t.Helper()
	c := s.c.Etcd(t)
	for i, w := range s.writers {
		r, err := c.Get(t.Context(), killKey(i))
		if err != nil {
			t.Fatal(err)
		}
		if n := r.Kvs[0].Version; n < w.acked || n > w.acked+w.failed {
			t.Errorf("%s: %s was written %d times, but %d writes were acknowledged and %d failed", s.name, killKey(i), n, w.acked, w.failed)
		}
	}
}

// report returns the figures of all rounds.
func (s *killed) report() string {
	slices.Sort(s.elections)
	slices.Sort(s.answers)
	at := func(list []time.Duration, part float64) time.Duration {
		return list[int(part*float64(len(list)-1))].Round(time.Millisecond)
	}
	late := 0
	for _, d := range s.answers {
		if d > 2*electionTimeout+time.Second {
			late++
		}
	}
	return fmt.Sprintf("%s: %d kills, next leader after %v (median) to %v; %d writes interrupted, %d of them failed; they ended after %v (median), %v (95 %%), %v (longest), and %d after more than two election timeouts and a second",
		s.name, len(s.elections), at(s.elections, 0.5), at(s.elections, 1), len(s.answers), s.failures, at(s.answers, 0.5), at(s.answers, 0.95), at(s.answers, 1), late)
}
