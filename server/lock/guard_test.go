package lock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// askDelay returns a request for the lock l with a lock delay.
func askDelay(lease int64, delay time.Duration) *lockpb.LockRequest {
	return &lockpb.LockRequest{Name: []byte("l"), Lease: lease, LockDelayMs: delay.Milliseconds()}
}

// wantDelay calls lose, and checks that the lock l is free after a delay, and not much later.
func (m *member) wantDelay(delay time.Duration, lose func()) {
	m.t.Helper()
	next := m.lease(600)
	begin := time.Now()
	lose()
	r := m.mustLock(ask1("l", next))
	if took := time.Since(begin); took < delay || took > delay+time.Second {
		m.t.Errorf("the lock was free after %v, want %v", took, delay)
	}
	m.mustUnlock(r)
}

// A repeated call keeps the lock delay, whatever becomes of the first call and its member.
func TestRepeatedCallKeepsDelay(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, c := range []struct {
		name          string
		second        int
		stop          bool
		first, longer time.Duration
	}{
		{"same member", 0, false, 5 * time.Second, 5 * time.Second},
		{"other member", 1, false, 5 * time.Second, 5 * time.Second},
		{"first member stops", 1, true, 5 * time.Second, 5 * time.Second},
		{"longer within the second", 0, false, 4100 * time.Millisecond, 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ms := cluster(t, 3)
				holder, id := ms[2].mustLock(ask1("l", ms[2].lease(600))), ms[2].lease(600)
				ctx, giveUp := context.WithCancel(bg(t))
				first := ms[0].later(ctx, askDelay(id, c.first))
				ms[2].untilQueue("l", 3)
				second := ms[c.second].later(bg(t), askDelay(id, c.longer))
				time.Sleep(time.Second)
				giveUp()
				testbed.Await(t, first)
				if c.stop {
					ms[0].Stop()
				}
				ms[2].mustUnlock(holder)
				must.OK(t, testbed.Await(t, second).err)
				time.Sleep(4 * c.longer) // longer than the lease of the guard
				ms[2].wantDelay(c.longer, func() { ms[2].revoke(id) })
			})
		})
	}
}

// A stream that follows a key keeps its lock delay after the member that was asked for the lock has stopped.
func TestFollowerKeepsDelay(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, state := range []coorddpb.HoldState{waiting, held} {
		t.Run(state.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const delay = 5 * time.Second
				ms := cluster(t, 3)
				ahead, id := ms[2].mustLock(ask1("l", ms[2].lease(600))), ms[2].lease(600)
				if state == held {
					ms[2].mustUnlock(ahead)
				}
				h := ms[0].hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: id, LockDelayMs: delay.Milliseconds()}).want(t, state, none)
				ms[0].Stop()
				follower := ms[1].hold(&coorddpb.HoldRequest{Key: h.Key, FencingToken: h.FencingToken})
				follower.want(t, state, none)
				time.Sleep(4 * delay) // longer than the lease of the guard
				if state == waiting {
					ms[2].mustUnlock(ahead)
					follower.want(t, held, none)
				}
				follower.cancel()
				time.Sleep(4 * delay)
				ms[2].wantDelay(delay, func() { ms[2].revoke(id) })
			})
		})
	}
}

// A stream that follows a key does not grant the lock if the guard has ended, before the call or while it waited.
func TestFollowerWithoutGuard(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, late := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			leader, rest := leading(t, cluster(t, 3))
			ahead, away := leader.mustLock(ask1("l", leader.lease(600))), rest[1]
			h := rest[0].hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: leader.lease(600), LockDelayMs: 1000}).want(t, waiting, none)
			rest[0].Stop()
			follow := &coorddpb.HoldRequest{Key: h.Key, FencingToken: h.FencingToken}
			var follower *stream
			if !late {
				follower = away.hold(follow)
				follower.want(t, waiting, none)
				away.bed.Cut(away.name)
			}
			leader.untilQueue("l", 2)
			leader.mustUnlock(ahead)
			if late {
				follower = away.hold(follow)
			} else {
				away.bed.Heal(away.name)
			}
			if err := testbed.Await(t, follower.done); !errors.Is(err, errs.ErrLockDelay) {
				t.Errorf("late %v: %v", late, err)
			}
			for len(follower.news) > 0 {
				if h := <-follower.news; h.State != waiting {
					t.Errorf("late %v: got %v", late, h)
				}
			}
		})
	}
}

// foreignLeases are leases that the caller may not renew.
type foreignLeases struct{ Leases }

func (foreignLeases) LeaseRenew(context.Context, int64) (int64, error) {
	return 0, errs.ErrPermissionDenied
}

// A caller that may only read a key can follow it, but does not make the member renew the guard.
func TestReaderDoesNotKeepGuard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		ms[1].leases = foreignLeases{ms[1].leases}
		r := ms[0].mustLock(askDelay(ms[0].lease(600), time.Second))
		ms[1].hold(&coorddpb.HoldRequest{Key: r.Key}).want(t, held, none)
		ms[1].mu.Lock()
		defer ms[1].mu.Unlock()
		if n := len(ms[1].sessions); n != 0 {
			t.Errorf("the member renews %d leases", n)
		}
	})
}

// A call with a lock delay counts as one waiter, and its guard as none.
func TestWaiterWithDelayCountsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.mustLock(askDelay(m.lease(600), time.Second))
		m.later(bg(t), askDelay(m.lease(600), time.Second))
		m.untilQueue("l", 4)
		if time.Sleep(time.Second); m.Waiting() != 1 {
			t.Errorf("%d calls wait", m.Waiting())
		}
	})
}

// unsure is a store whose next transaction has an unknown outcome.
type unsure struct {
	Store
	armed, applies bool
}

func (s *unsure) Txn(ctx context.Context, r *rpcpb.TxnRequest) (*rpcpb.TxnResponse, error) {
	if !s.armed {
		return s.Store.Txn(ctx, r)
	}
	s.armed = false
	if s.applies {
		if _, err := s.Store.Txn(ctx, r); err != nil {
			return nil, err
		}
	}
	return nil, errs.ErrTimeoutDueToLeaderFail
}

// After a write with an unknown outcome, the guard stays if and only if the key exists.
func TestDelayAfterUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, applies := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const delay = 2 * time.Second
			m := one(t)
			m.with(&unsure{m.node, true, applies})
			id := m.lease(600)
			if _, err := m.Lock(bg(t), Connection{}, askDelay(id, delay)); !errors.Is(err, errs.ErrTimeoutDueToLeaderFail) {
				t.Fatal(err)
			}
			time.Sleep(10 * delay)
			m.mustLock(askDelay(id, delay))
			m.wantDelay(delay, func() { m.revoke(id) })
			testbed.Until(t, "the guards to end", func() bool {
				return len(must.Get(m.node.Leases().LeaseLeases(bg(t)))(t).Leases) == 1
			})
		})
	}
}

// The end of a holder's stream is no Unlock. A waiter that has never held the lock delays nobody.
func TestDelayAfterStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const delay = 5 * time.Second
		m := one(t)
		for _, lease := range []func() int64{func() int64 { return 0 }, func() int64 { return m.lease(600) }} {
			open := func(delay time.Duration, state coorddpb.HoldState) *stream {
				s := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: lease(), LockDelayMs: delay.Milliseconds()})
				s.want(t, state, none)
				return s
			}
			holder := open(delay, held)
			open(time.Hour, waiting).cancel()
			m.untilQueue("l", 2)
			m.wantDelay(delay, holder.cancel)
		}
	})
}

// A call is refused if the key of its lease cannot have its lock delay.
func TestDelayThatTheKeyCannotHave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		id := m.lease(600)
		for _, first := range []time.Duration{0, 5 * time.Second} {
			r := m.mustLock(askDelay(id, first))
			if _, err := m.Lock(bg(t), Connection{}, askDelay(id, 6*time.Second)); !errors.Is(err, errs.ErrLockDelay) {
				t.Errorf("after a delay of %v: %v", first, err)
			}
			if again := m.mustLock(askDelay(id, first/2)); again.FencingToken != r.FencingToken {
				t.Errorf("with a shorter delay: token %d after %d", again.FencingToken, r.FencingToken)
			}
			m.wantDelay(0, func() { m.mustUnlock(r) })
		}
	})
}

// A member that was cut off for longer than the guard lives does not grant the lock without its delay.
func TestWaiterLosesItsGuard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader, rest := leading(t, cluster(t, 3))
		holder, away := leader.mustLock(ask1("l", leader.lease(600))), rest[0]
		waiter := away.later(bg(t), askDelay(leader.lease(600), time.Second))
		leader.untilQueue("l", 3)
		time.Sleep(time.Second)
		away.bed.Cut(away.name)
		leader.untilQueue("l", 2)
		leader.mustUnlock(holder)
		away.bed.Heal(away.name)
		if o := testbed.Await(t, waiter); !errors.Is(o.err, errs.ErrLockDelay) {
			t.Errorf("got %+v", o)
		}
		leader.untilQueue("l", 0)
	})
}

// A holder that asks again and again has one guard, which counts once.
func TestRepeatedCallsShareOneGuard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		open := make(chan struct{}, 2) // the guard, and the new one of a call
		m.enter = func(context.Context) (func(), error) {
			select {
			case open <- struct{}{}:
				return func() { <-open }, nil
			default:
				return nil, errs.ErrTooManyRequests
			}
		}
		id := m.lease(600)
		for range 10 {
			m.mustLock(askDelay(id, time.Second))
		}
		if len(open) != 1 {
			t.Errorf("%d guards count", len(open))
		}
	})
}

// A call that shares a guard does not revoke its lease, because the writer of the keys may have named any lease.
func TestSharedGuardIsNotRevoked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		id, other := m.lease(600), m.lease(20)
		must.Get(m.node.Txn(bg(t), &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{
			opPut(&rpcpb.PutRequest{Key: keyOf([]byte("l"), id), Value: mode{guard: other}.value(), Lease: id}),
			opPut(&rpcpb.PutRequest{Key: keyOf([]byte("l"), other), Value: mode{guards: id}.value(), Lease: other}),
			opPut(&rpcpb.PutRequest{Key: []byte("data"), Lease: other}),
		}}))(t)
		m.mustLock(askDelay(id, 10*time.Second))
		m.wantDelay(10*time.Second, func() { m.revoke(id) })
		if time.Sleep(time.Second); !m.has([]byte("data")) {
			t.Error("the lease was revoked")
		}
	})
}
