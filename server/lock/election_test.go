package lock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/mvcc/query"
)

func (m *member) campaign(name, value string, lease int64) *electionpb.LeaderKey {
	m.t.Helper()
	r, err := m.Campaign(bg(m.t), Connection{Alive: context.Background()}, &electionpb.CampaignRequest{Name: []byte(name), Lease: lease, Value: []byte(value)})
	if err != nil {
		m.t.Fatal(err)
	}
	if r.GetLeader().GetRev() == 0 || r.GetRemainingTtlMs() <= 0 {
		m.t.Errorf("%v", r)
	}
	return r.GetLeader()
}

func (m *member) proclaim1(l *electionpb.LeaderKey, value string) error {
	_, err := m.Proclaim(bg(m.t), &electionpb.ProclaimRequest{Leader: l, Value: []byte(value)})
	return err
}

func (m *member) resign(l *electionpb.LeaderKey) error {
	_, err := m.Resign(bg(m.t), &electionpb.ResignRequest{Leader: l})
	return err
}

// observe collects the reports of Observe until the test ends.
func (m *member) observe(name string) <-chan LeaderChange {
	ctx, cancel := context.WithCancel(context.Background())
	c := make(chan LeaderChange, 10000)
	done := make(chan error, 1)
	go func() {
		done <- m.Observe(ctx, []byte(name), func(n LeaderChange) error { c <- n; return nil })
	}()
	m.t.Cleanup(func() {
		cancel()
		if err := testbed.Await(m.t, done); !errors.Is(err, context.Canceled) {
			m.t.Errorf("observe: %v", err)
		}
	})
	return c
}

// The queue of a longer name does not affect the queue of a name, although its keys are below the
// same prefix.
func TestNamesBelowAName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		news := m.observe("svc")
		if n := testbed.Await(t, news); n.Leader != nil {
			t.Fatalf("%+v, want that nobody leads", n)
		}
		below := m.campaign("svc/a", "below", m.lease(600))
		if _, err := m.Leader(bg(t), &electionpb.LeaderRequest{Name: []byte("svc")}); !errors.Is(err, errs.ErrElectionNoLeader) {
			t.Errorf("who leads svc, when only svc/a has a leader: %v", err)
		}
		above := m.campaign("svc", "above", m.lease(600)) // must not wait
		if n := testbed.Await(t, news); string(n.Leader.GetValue()) != "above" {
			t.Errorf("observed %+v", n)
		}
		for name, want := range map[string]string{"svc": "above", "svc/a": "below"} {
			if r, err := m.Leader(bg(t), &electionpb.LeaderRequest{Name: []byte(name)}); err != nil || string(r.GetKv().GetValue()) != want {
				t.Errorf("%s is led by %v, want %s: %v", name, r, want, err)
			}
			if kvs := m.keys(name); len(kvs) != 1 {
				t.Errorf("the queue of %s is %v", name, kvs)
			}
		}
		for _, l := range []*electionpb.LeaderKey{below, above} {
			if err := m.resign(l); err != nil {
				t.Error(err)
			}
		}
		if n := testbed.Await(t, news); n.Leader != nil {
			t.Errorf("observed %+v after all have resigned", n)
		}
	})
}

// Any other key in a queue counts as an owner key, because etcd's clients count it too.
func TestForeignKeyCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		if _, err := m.node.Put(bg(t), &rpcpb.PutRequest{Key: []byte("l/their-own"), Lease: m.lease(600)}); err != nil {
			t.Fatal(err)
		}
		r := ask1("l", m.lease(600))
		r.Try = true
		if resp, err := m.Lock(bg(t), Connection{}, r); err != nil || resp.GetAcquired() {
			t.Errorf("%v %v", resp, err)
		}
	})
}

func TestElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		m := ms[0]
		if _, err := m.Leader(bg(t), &electionpb.LeaderRequest{Name: []byte("e")}); !errors.Is(err, errs.ErrElectionNoLeader) {
			t.Errorf("leader of nothing: %v", err)
		}
		news := ms[2].observe("e")
		if n := testbed.Await(t, news); n.Leader != nil || n.Elected {
			t.Fatalf("%+v, want that nobody leads", n)
		}
		want := func(value string, elected bool) {
			t.Helper()
			if n := testbed.Await(t, news); string(n.Leader.GetValue()) != value || n.Elected != elected || n.Leader == nil || n.Revision < n.Leader.GetModRevision() {
				t.Fatalf("%+v, want %s", n, value)
			}
		}
		id := m.lease(600)
		a := m.campaign("e", "a1", id)
		want("a1", true)
		if err := ms[1].proclaim1(a, "a2"); err != nil {
			t.Fatal(err)
		}
		want("a2", false)
		if again := ms[1].campaign("e", "a3", id); again.GetRev() != a.GetRev() {
			t.Errorf("%v then %v", a, again)
		}
		want("a3", false)
		won := make(chan *electionpb.LeaderKey, 1)
		go func() { won <- ms[1].campaign("e", "b", ms[1].lease(600)) }()
		m.untilQueue("e", 2)
		try, err := m.Campaign(bg(t), Connection{}, &electionpb.CampaignRequest{Name: []byte("e"), Try: true})
		if err != nil || try.GetLeader() != nil {
			t.Errorf("try: %v %v", try, err)
		}
		if err := m.resign(a); err != nil {
			t.Fatal(err)
		}
		want("b", true)
		b := testbed.Await(t, won)
		for _, err := range []error{m.proclaim1(a, "late"), m.proclaim1(&electionpb.LeaderKey{Key: a.GetKey()}, "forged"), m.proclaim1(&electionpb.LeaderKey{Key: b.GetKey(), Rev: b.GetRev(), Lease: 7}, "x")} {
			if !errors.Is(err, errs.ErrElectionNotLeader) {
				t.Errorf("proclaim of one who does not lead: %v", err)
			}
		}
		if err := m.resign(a); err != nil {
			t.Errorf("late resign: %v", err)
		}
		if err := errors.Join(m.resign(nil)); !errors.Is(err, errs.ErrElectionLeaderMissing) {
			t.Errorf("no field: %v", err)
		}
		l, err := m.Leader(bg(t), &electionpb.LeaderRequest{Name: []byte("e")})
		if err != nil || string(l.GetKv().GetValue()) != "b" {
			t.Errorf("%v %v", l, err)
		}
		m.revoke(b.GetLease())
		if n := testbed.Await(t, news); n.Leader != nil {
			t.Fatalf("%+v, want that nobody leads", n)
		}
	})
}

// An observer gets each change of the leader in order, and the last report is the current leader.
func TestObserveFastChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		news := m.observe("e")
		testbed.Await(t, news)
		const rounds = 40
		for range rounds {
			l1, l2 := m.lease(600), m.lease(600)
			a := m.campaign("e", "a", l1)
			won := make(chan *electionpb.LeaderKey, 1)
			go func() { won <- m.campaign("e", "b", l2) }()
			m.untilQueue("e", 2)
			m.revoke(l1)
			_ = a
			if err := m.resign(testbed.Await(t, won)); err != nil {
				t.Fatal(err)
			}
		}
		last := int64(0)
		for i := range 3 * rounds {
			n := testbed.Await(t, news)
			if n.Revision <= last {
				t.Fatalf("news of %d after %d", n.Revision, last)
			}
			last = n.Revision
			if value := []string{"a", "b", ""}[i%3]; string(n.Leader.GetValue()) != value || (n.Leader == nil) != (value == "") {
				t.Fatalf("news %d: %+v, want %q", i, n, value)
			}
		}
	})
}

// gated is a store that delays the result of its next linearizable read until the test opens the
// gate.
type gated struct {
	Store
	next atomic.Bool
	read chan struct{} // closed when the read is done
	open chan struct{}
}

func (g *gated) Range(ctx context.Context, r *rpcpb.RangeRequest, visit func([]byte) error) (query.Result, error) {
	res, err := g.Store.Range(ctx, r, visit)
	if !r.GetSerializable() && g.next.CompareAndSwap(true, false) {
		close(g.read)
		<-g.open
	}
	return res, err
}

// Changes between the first read and the first report of an observer are reported in order, and
// only leaders are reported.
func TestObserveDelayed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		g := &gated{Store: m.node, read: make(chan struct{}), open: make(chan struct{})}
		m.Service = New(Options{Store: g, Leases: m.node.Leases(), Hub: m.node.Hub()}) // the other service was not used
		g.next.Store(true)
		news := m.observe("e")
		testbed.Await(t, g.read)
		first := m.campaign("e", "1", m.lease(600))
		won := make(chan *electionpb.LeaderKey, 1)
		id := m.lease(600)
		go func() { won <- m.campaign("e", "2", id) }()
		m.untilQueue("e", 2)
		if err := m.resign(first); err != nil {
			t.Fatal(err)
		}
		second := testbed.Await(t, won)
		m.settle()
		close(g.open)
		for _, want := range []string{"", "1", "2"} {
			if n := testbed.Await(t, news); string(n.Leader.GetValue()) != want || (n.Leader == nil) != (want == "") {
				t.Fatalf("%+v, want %q", n, want)
			}
		}
		if err := m.resign(second); err != nil {
			t.Fatal(err)
		}
		if n := testbed.Await(t, news); n.Leader != nil {
			t.Errorf("%+v, want that nobody leads", n)
		}
	})
}

// Without a lease, a candidate loses its key when its connection ends. A leader keeps it for the promised time.
func TestCampaignOfConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		type ended struct {
			r   *electionpb.CampaignResponse
			err error
		}
		stand := func(value string) (<-chan ended, context.CancelFunc) {
			conn, hangUp := context.WithCancel(context.Background())
			t.Cleanup(hangUp)
			c := make(chan ended, 1)
			go func() {
				r, err := m.Campaign(conn, Connection{Alive: conn}, &electionpb.CampaignRequest{Name: []byte("e"), Value: []byte(value), Ttl: 10})
				c <- ended{r, err}
			}()
			return c, hangUp
		}
		promised := time.Now().Add(10 * time.Second)
		leads, leave := stand("a")
		if e := testbed.Await(t, leads); e.err != nil || e.r.GetLeader().GetLease() == 0 || e.r.GetRemainingTtlMs() <= 0 {
			t.Fatalf("%+v", e)
		}
		waits, quit := stand("b")
		m.untilQueue("e", 2)
		last, _ := stand("c")
		m.untilQueue("e", 3)
		quit()
		if e := testbed.Await(t, waits); !errors.Is(e.err, context.Canceled) {
			t.Errorf("a candidate without its connection: %+v", e)
		}
		m.untilQueue("e", 2)
		leave()
		if e := testbed.Await(t, last); e.err != nil {
			t.Error(e.err)
		}
		if early := time.Until(promised); early > 0 {
			t.Errorf("a second leader %v before the promised time", early)
		}
	})
}

// A slow observer misses changes, but not the latest one.
func TestSlowObserver(t *testing.T) {
	o := &observer{wake: make(chan struct{}, 1)}
	for i := range 3*maxPending + 5 {
		o.leaderChanged(int64(i+1), newKV("k", 1, int64(i+1)))
	}
	news, err := o.take()
	if err != nil || len(news) == 0 || len(news) > maxPending || news[len(news)-1].Revision != 3*maxPending+5 {
		t.Errorf("%d news, %v", len(news), err)
	}
	if !news[0].Elected {
		t.Error("that somebody was elected is forgotten")
	}
}

// Leader returns the holder of a lock with a delay, also if the key of its guard sorts first.
func TestLeaderIsNotIdleGuard(t *testing.T) {
	m := one(t)
	must.Get(m.node.Leases().LeaseGrant(bg(t), &rpcpb.LeaseGrantRequest{ID: 0xfffffff, TTL: 600}))(t)
	holder := m.mustLock(askDelay(0xfffffff, time.Minute))
	r := must.Get(m.Leader(bg(t), &electionpb.LeaderRequest{Name: []byte("l")}))(t)
	if got := r.GetKv().GetKey(); string(got) != string(holder.GetKey()) {
		t.Errorf("the leader is %s, want %s", got, holder.GetKey())
	}
}
