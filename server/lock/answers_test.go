package lock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
)

// answering is leases with a function in place of LeaseTimeToLive.
type answering struct {
	Leases
	timeToLive func(*rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error)
}

func (a *answering) LeaseTimeToLive(_ context.Context, r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
	return a.timeToLive(r)
}

// with replaces the service of a member, which was not used before, with one on another store.
func (m *member) with(s Store) {
	m.Service = New(Options{Store: s, Leases: m.node.Leases(), Hub: m.node.Hub()})
}

// withLeases is like with, for other leases.
func (m *member) withLeases(l Leases) {
	m.Service = New(Options{Store: m.node, Leases: l, Hub: m.node.Hub()})
}

// A call with a lock delay that fails after its guard has started leaves neither key nor guard.
func TestFailedCallTakesItsGuardAlong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.withLeases(&answering{m.node.Leases(), func(r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
			return &rpcpb.LeaseTimeToLiveResponse{ID: r.ID, TTL: -1}, nil
		}})
		id := m.lease(600)
		for range 20 {
			r := ask1("l", id)
			r.LockDelayMs = 60_000
			if _, err := m.Lock(bg(t), Connection{}, r); !errors.Is(err, errs.ErrSessionExpired) {
				t.Fatal(err)
			}
		}
		testbed.Until(t, "keys and guards to go", func() bool { return len(m.keys("l")) == 0 })
	})
}

// deaf is a store whose transactions wait while it is off, as on a member without a leader.
type deaf struct {
	Store
	off atomic.Pointer[chan struct{}] // closed when the store is on again; nil while it is on
}

func (d *deaf) Txn(ctx context.Context, r *rpcpb.TxnRequest) (*rpcpb.TxnResponse, error) {
	if on := d.off.Load(); on != nil {
		select {
		case <-*on:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return d.Store.Txn(ctx, r)
}

// A waiter whose lease has ended fails at once, even on a member that cannot write, because its key
// was deleted with the lease.
func TestLeaseEndedWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		d := &deaf{Store: m.node}
		m.with(d)
		m.mustLock(ask1("l", m.lease(600)))
		for name, wait := range map[string]func(id int64) <-chan error{
			"lock": func(id int64) <-chan error {
				got := make(chan error, 1)
				go func() { _, err := m.Lock(bg(t), Connection{}, ask1("l", id)); got <- err }()
				return got
			},
			"campaign": func(id int64) <-chan error {
				got := make(chan error, 1)
				go func() {
					_, err := m.Campaign(bg(t), Connection{}, &electionpb.CampaignRequest{Name: []byte("l"), Lease: id})
					got <- err
				}()
				return got
			},
		} {
			id := m.lease(600)
			got := wait(id)
			m.untilQueue("l", 2)
			on := make(chan struct{})
			d.off.Store(&on)
			m.revoke(id)
			if err := testbed.Await(t, got); !errors.Is(err, errs.ErrSessionExpired) {
				t.Errorf("%s: %v", name, err)
			}
			d.off.Store(nil)
			close(on)
		}
	})
}

// A call in another mode than that of the lease's existing key is refused. Otherwise one of two
// holders of a shared lock could believe that it holds the lock alone.
func TestAgainInAnotherMode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		a, b := m.lease(600), m.lease(600)
		shared := func(id int64) *lockpb.LockRequest {
			r := ask1("l", id)
			r.Shared = true
			return r
		}
		first := m.mustLock(shared(a))
		m.mustLock(shared(b))
		for _, try := range []bool{false, true} {
			r := ask1("l", a)
			r.Try = try
			if _, err := m.Lock(bg(t), Connection{}, r); !errors.Is(err, errs.ErrOtherMode) {
				t.Errorf("try %t: %v", try, err)
			}
		}
		campaign := &electionpb.CampaignRequest{Name: []byte("l"), Lease: a, Value: []byte("v")}
		if _, err := m.Campaign(bg(t), Connection{}, campaign); !errors.Is(err, errs.ErrOtherMode) {
			t.Errorf("a campaign: %v", err)
		}
		if again := m.mustLock(shared(a)); again.FencingToken != first.FencingToken {
			t.Errorf("asked again for the same: token %d after %d", again.FencingToken, first.FencingToken)
		}
	})
}

// A holder that locks again writes nothing at the member that wrote its key last. Another member
// writes the key once, because the last write could be that of a stream whose release is on its way.
func TestHolderAsksAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		id := ms[0].lease(600)
		first := ms[0].mustLock(ask1("l", id))
		for _, step := range []struct{ member, version int64 }{{0, 1}, {0, 1}, {1, 2}, {1, 2}, {2, 3}, {0, 4}, {0, 4}} {
			again := ms[step.member].mustLock(ask1("l", id))
			kvs := ms[0].keys("l")
			if len(kvs) != 1 || kvs[0].GetVersion() != step.version || again.FencingToken != first.FencingToken {
				t.Fatalf("asked again at member %d: token %d after %d, %v, want version %d", step.member, again.FencingToken, first.FencingToken, kvs, step.version)
			}
		}
	})
}

// The remaining TTL is rounded down to seconds, so a lock with a remaining TTL of 0 is still held.
func TestHoldThroughTheLastSecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		var asked atomic.Int32
		m.withLeases(&answering{m.node.Leases(), func(r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
			resp := &rpcpb.LeaseTimeToLiveResponse{ID: r.ID, GrantedTTL: 600}
			if asked.Add(1) > 4 {
				resp.TTL = -1
			}
			return resp, nil
		}})
		s := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: m.lease(600)})
		s.want(t, held, none)
		s.want(t, lost, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED)
		if n := asked.Load(); n < 5 {
			t.Errorf("lost after %d answers, in the first four of which the lease lived", n)
		}
	})
}

// A caller that is gone before the response does not keep the lock.
func TestGoneBeforeTheAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		ctx, leave := context.WithCancel(bg(t))
		m.withLeases(&answering{m.node.Leases(), func(r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
			leave() // the call does nothing after this question
			return &rpcpb.LeaseTimeToLiveResponse{ID: r.ID, TTL: 600, GrantedTTL: 600}, nil
		}})
		if _, err := m.Lock(ctx, Connection{}, &lockpb.LockRequest{Name: []byte("l"), Lease: m.lease(600)}); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		testbed.Until(t, "the key to go", func() bool { return len(m.keys("l")) == 0 })
	})
}

// A call that fails does not delete the key if another call uses the same lease, whichever of them
// created the key.
func TestGivingUpLeavesOthersTheKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		id := m.lease(600)
		key := keyOf([]byte("l"), id)
		holder := m.mustLock(ask1("l", m.lease(600)))
		waiting := func() int {
			m.mu.Lock()
			defer m.mu.Unlock()
			if l := m.copies["l"]; l != nil {
				return len(l.subs[string(key)])
			}
			return 0
		}
		stand := func() (<-chan outcome, context.CancelFunc) {
			before := waiting()
			c, leave := stand1(m, id)
			testbed.Until(t, "the call to stand", func() bool { return waiting() == before+1 })
			return c, leave
		}
		quit := func(c <-chan outcome, leave context.CancelFunc) {
			t.Helper()
			leave()
			if o := testbed.Await(t, c); !errors.Is(o.err, context.Canceled) {
				t.Fatal(o.err)
			}
		}
		made, leaveMade := stand()
		second, _ := stand()
		third, leaveThird := stand()
		quit(made, leaveMade)
		quit(third, leaveThird)
		m.mustUnlock(holder)
		o := testbed.Await(t, second)
		if o.err != nil {
			t.Fatal(o.err)
		}
		late, leaveLate := stand1(m, id) // a late request for the lock that is held
		leaveLate()
		testbed.Await(t, late)
		m.settle()
		if kvs := m.keys("l"); len(kvs) != 1 || kvs[0].GetCreateRevision() != o.resp.GetFencingToken() {
			t.Errorf("%v, want the key of the holder", kvs)
		}
	})
}

// stand1 locks in the background with a context that the caller ends.
func stand1(m *member, id int64) (<-chan outcome, context.CancelFunc) {
	ctx, leave := context.WithCancel(bg(m.t))
	return m.later(ctx, ask1("l", id)), leave
}

// The same with calls at two members. The call that created the key leaves it to the other, and
// calls that fail later do not release the lock of the holder.
func TestGivingUpLeavesOtherMembersTheKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		id := ms[0].lease(600)
		holder := ms[2].mustLock(ask1("l", ms[2].lease(600)))
		made, leave := stand1(ms[0], id)
		ms[0].untilQueue("l", 2)
		second := ms[1].later(bg(t), ask1("l", id))
		testbed.Until(t, "the second call to wait", func() bool {
			ms[1].mu.Lock()
			defer ms[1].mu.Unlock()
			l := ms[1].copies["l"]
			return l != nil && len(l.subs[string(keyOf([]byte("l"), id))]) == 1
		})
		leave()
		if o := testbed.Await(t, made); !errors.Is(o.err, context.Canceled) {
			t.Fatal(o.err)
		}
		ms[2].mustUnlock(holder)
		o := testbed.Await(t, second)
		if o.err != nil {
			t.Fatal(o.err)
		}
		for i := range 2 * len(ms) {
			late, leaveLate := stand1(ms[i%len(ms)], id)
			if i%2 == 0 {
				leaveLate()
			}
			if got := testbed.Await(t, late); got.err == nil && got.resp.GetFencingToken() != o.resp.GetFencingToken() {
				t.Errorf("asked again: token %d after %d", got.resp.GetFencingToken(), o.resp.GetFencingToken())
			}
			leaveLate()
		}
		ms[0].settle()
		if kvs := ms[0].keys("l"); len(kvs) != 1 || kvs[0].GetCreateRevision() != o.resp.GetFencingToken() {
			t.Errorf("%v, want the key of the holder", kvs)
		}
	})
}

// A waiter that gives up and whose lease has no other call deletes its key.
func TestGivingUpTakesTheKeyAlong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.mustLock(ask1("l", m.lease(600)))
		ctx, leave := context.WithCancel(bg(t))
		c := m.later(ctx, ask1("l", m.lease(600)))
		m.untilQueue("l", 2)
		leave()
		if o := testbed.Await(t, c); !errors.Is(o.err, context.Canceled) {
			t.Fatal(o.err)
		}
		if n := len(m.keys("l")); n != 1 {
			t.Errorf("%d keys, want the holder's alone", n)
		}
	})
}

// A member that stops in order does not revoke the leases of guards.
func TestStopLeavesGuards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		r := ask1("l", m.lease(600))
		r.LockDelayMs = 60_000
		m.mustLock(r)
		m.Stop()
		m.Close()
		other := New(Options{Store: m.node, Leases: m.node.Leases(), Hub: m.node.Hub()})
		m.Service = other
		if n := len(m.keys("l")); n != 2 {
			t.Errorf("%d keys, want the lock's and its guard's", n)
		}
	})
}

// What is known of a lease does not count any more after the machine was suspended.
func TestTTLAfterSuspend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		asked := 0
		m.withLeases(&answering{m.node.Leases(), func(r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
			asked++
			return &rpcpb.LeaseTimeToLiveResponse{ID: r.ID, TTL: 600, GrantedTTL: 600}, nil
		}})
		awake, suspended := m.now, time.Duration(0)
		m.now = func() time.Time { return awake().Add(suspended) }
		for _, want := range []int{1, 1, 2} {
			if want == 2 {
				suspended = time.Hour
			}
			if _, err := m.expiry(bg(t), &ownerKey{key: []byte("l/7"), lease: 7}); err != nil || asked != want {
				t.Errorf("%v, asked %d times, want %d", err, asked, want)
			}
		}
	})
}
