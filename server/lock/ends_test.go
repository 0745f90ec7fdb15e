package lock

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/query"
	"github.com/coordd/coordd/protocol/hangup"
)

// endable is a Hold stream whose context and connection a test can end.
type endable struct {
	stream
	end, closeConn context.CancelCauseFunc
}

func (m *member) holdEndable(caller context.Context, r *coorddpb.HoldRequest) *endable {
	ctx, end := context.WithCancelCause(caller)
	alive, closeConn := context.WithCancelCause(context.Background())
	s := &endable{stream{news: make(chan *coorddpb.HoldResponse, 1000), done: make(chan error, 1)}, end, closeConn}
	go func() {
		s.done <- m.Hold(ctx, Connection{Alive: alive}, r, func(h *coorddpb.HoldResponse) error { s.news <- h; return nil })
	}()
	return s
}

// has reports whether an owner key exists.
func (m *member) has(key []byte) bool {
	m.t.Helper()
	kv, _, err := m.get(byMember, key, false)
	must.OK(m.t, err)
	return kv != nil
}

// endsByMember are the ways in which the end of a stream by its member reaches the service.
var endsByMember = map[string]func(m *member, s *endable){
	// The monitor of health suspends the hub in all three states.
	"repair, hanging disk or standing aside": func(m *member, _ *endable) { m.node.Hub().Suspend(true) },
	"planned stop":                           func(m *member, _ *endable) { m.Stop() },
	"drain":                                  func(_ *member, s *endable) { s.end(errs.ErrStopped) },
	"required leader is lost":                func(_ *member, s *endable) { s.end(errs.ErrNoLeader) },
	"closed connection":                      func(_ *member, s *endable) { s.closeConn(hangup.ErrNotByClient); s.end(nil) },
}

// If the member ends a stream, the holder keeps its lock and a waiter its place. Both can follow their keys at another
// member. Without renewals, the keys end with their leases.
func TestMemberEndsHold(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	const ttl = 10
	for name, end := range endsByMember {
		for _, own := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/own lease %t", name, own), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ms := cluster(t, 3)
					open := func(state coorddpb.HoldState) (*endable, *coorddpb.HoldResponse) {
						r := &coorddpb.HoldRequest{Name: []byte("l"), Ttl: ttl, LockDelayMs: ttl * 1000} // the guard outlives the lease
						if own {
							r.Lease = ms[0].lease(ttl)
						}
						s := ms[0].holdEndable(t.Context(), r)
						return s, s.want(t, state, none)
					}
					holder, h := open(held)
					promised := time.Now().Add(time.Duration(h.RemainingTtlMs) * time.Millisecond)
					waiter, w := open(waiting)
					for _, s := range []*endable{waiter, holder} {
						end(ms[0], s)
						if err := testbed.Await(t, s.done); err == nil {
							t.Fatal("the stream has ended without an error")
						}
					}
					ms[0].node.Hub().Suspend(false)
					time.Sleep(time.Until(promised) - time.Second)
					if !ms[1].has(h.Key) || !ms[1].has(w.Key) {
						t.Fatalf("before the promised time, the queue is %v", ms[1].keys("l"))
					}
					ms[1].hold(&coorddpb.HoldRequest{Key: h.Key, FencingToken: h.FencingToken}).want(t, held, none)
					ms[2].hold(&coorddpb.HoldRequest{Key: w.Key, FencingToken: w.FencingToken}).want(t, waiting, none)
					ms[1].untilQueue("l", 0) // the guards end, too
				})
			})
		}
	}
}

// A holder that renews the lease of its session keeps the lock for as long as it likes.
func TestHolderAdoptsSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		s := ms[0].holdEndable(t.Context(), &coorddpb.HoldRequest{Name: []byte("l"), Ttl: 4})
		h := s.want(t, held, none)
		ms[0].Stop()
		for range 12 {
			time.Sleep(time.Second)
			must.Get(ms[1].leases.LeaseRenew(bg(t), h.Lease))(t)
		}
		if !ms[1].has(h.Key) {
			t.Error("the lock is lost")
		}
	})
}

// A member ends the stream of a user who has lost a permission, or whose password has changed. The lock stays.
func TestHoldOutlastsCredentials(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]*requestpb.InternalRaftRequest{
		"role":     {AuthUserRevokeRole: &rpcpb.AuthUserRevokeRoleRequest{Name: "u", Role: "u"}},
		"password": {AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: "y"}},
		"user":     {AuthUserDelete: &rpcpb.AuthUserDeleteRequest{Name: "u"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := one(t)
				m.enableAuth()
				s := m.holdEndable(m.as("u"), &coorddpb.HoldRequest{Name: []byte("q"), Ttl: 20})
				h := s.want(t, held, none)
				promised := time.Now().Add(time.Duration(h.RemainingTtlMs) * time.Millisecond)
				m.change(change)
				if err := testbed.Await(t, s.done); err == nil || time.Until(promised) < 10*time.Second {
					t.Fatalf("the stream has ended with %v, %v before the promised time", err, time.Until(promised))
				}
				if time.Sleep(time.Until(promised) - time.Millisecond); !m.has(h.Key) {
					t.Error("the lock was released before the promised time")
				}
				testbed.Until(t, "the lease to expire", func() bool { return !m.has(h.Key) })
			})
		})
	}
}

// If the client ends a stream, its key is deleted at once.
func TestClientEndsHold(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*endable){
		"cancel":   func(s *endable) { s.end(nil) },
		"deadline": func(s *endable) { s.end(context.DeadlineExceeded) },
		"hang up":  func(s *endable) { s.closeConn(nil); s.end(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := one(t)
				for _, lease := range []func() int64{func() int64 { return 0 }, func() int64 { return m.lease(600) }} {
					holder := m.holdEndable(t.Context(), &coorddpb.HoldRequest{Name: []byte("l"), Ttl: 600, Lease: lease()})
					holder.want(t, held, none)
					waiter := m.holdEndable(t.Context(), &coorddpb.HoldRequest{Name: []byte("l"), Ttl: 600, Lease: lease()})
					waiter.want(t, waiting, none)
					for i, s := range []*endable{waiter, holder} {
						end(s)
						if time.Sleep(time.Second); len(m.keys("l")) != 1-i {
							t.Fatalf("after %d ends, the queue is %v", i+1, m.keys("l"))
						}
					}
				}
			})
		})
	}
}

// A member that cannot watch the queue tells a new holder its key before it ends the stream. A new waiter has not
// learned its key, and so leaves none.
func TestHoldWhileHubIsSuspended(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.node.Hub().Suspend(true)
		holder := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: m.lease(600)})
		h := holder.want(t, held, none)
		waiter := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: m.lease(600)})
		if testbed.Await(t, holder.done) == nil || testbed.Await(t, waiter.done) == nil || len(waiter.news) > 0 {
			t.Fatal("the streams have not failed at once")
		}
		if keys := m.keys("l"); len(keys) != 1 || !m.has(h.Key) {
			t.Errorf("the queue is %v", keys)
		}
	})
}

// If the member closes a connection, the sessions of its holders expire. Those of its waiters are revoked.
func TestMemberClosesConnectionOfSessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		alive, closeConn := context.WithCancelCause(context.Background())
		r := must.Get(m.Lock(bg(t), Connection{Alive: alive}, &lockpb.LockRequest{Name: []byte("l"), Ttl: 10}))(t)
		promised := time.Now().Add(time.Duration(r.RemainingTtlMs) * time.Millisecond)
		call, cancel := context.WithCancel(t.Context())
		go func() {
			_, _ = m.Lock(call, Connection{Alive: alive}, &lockpb.LockRequest{Name: []byte("l"), Ttl: 600})
		}()
		m.untilQueue("l", 2)
		closeConn(hangup.ErrNotByClient)
		synctest.Wait()
		cancel()
		if time.Sleep(time.Until(promised) - time.Second); len(m.keys("l")) != 1 || !m.has(r.Key) {
			t.Fatalf("before the promised time, the queue is %v", m.keys("l"))
		}
		m.untilQueue("l", 0)
	})
}

// behind is the store of a member whose own data can be older than all keys.
type behind struct {
	Store
	old atomic.Bool
}

func (s *behind) Range(ctx context.Context, r *rpcpb.RangeRequest, visit func([]byte) error) (query.Result, error) {
	if r.GetSerializable() && s.old.Load() {
		return query.Result{Rev: 1}, nil
	}
	return s.Store.Range(ctx, r, visit)
}

// A session does not end because the data of its member lack its key for a while.
func TestSessionAtMemberThatIsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		store := &behind{Store: m.node}
		m.Service = New(Options{Store: store, Leases: m.node.Leases(), Hub: m.node.Hub()}) // the other service was not used
		r := m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Ttl: 4})
		store.old.Store(true)
		if time.Sleep(10 * time.Second); !m.has(r.Key) {
			t.Error("the lock was released")
		}
	})
}

// fading are leases whose leader answers twice, the second time with much less, and then not at all.
type fading struct {
	Leases
	asked atomic.Int64
}

func (l *fading) LeaseTimeToLive(context.Context, *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
	if n := l.asked.Add(1); n <= 2 {
		return &rpcpb.LeaseTimeToLiveResponse{TTL: 6 - 2*n, GrantedTTL: 4}, nil
	}
	return nil, errs.ErrNoLeader
}

// A member that hears nothing about a lease releases the lock only after the longest time that it has promised.
func TestHoldKeepsItsLongestPromise(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.Service = New(Options{Store: m.node, Leases: &fading{Leases: m.node.Leases()}, Hub: m.node.Hub()}) // as above
		s := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Lease: m.lease(600)})
		promised := time.Duration(s.want(t, held, none).RemainingTtlMs) * time.Millisecond
		begin := time.Now()
		s.want(t, lost, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED)
		if took := time.Since(begin); took < promised {
			t.Errorf("the lock was lost after %v, but %v were promised", took, promised)
		}
		m.untilQueue("l", 0)
	})
}

// A key that no message has named does not stay, because its caller cannot follow it.
func TestHoldFailsBeforeItsFirstMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		for others := range 2 { // the caller holds the lock, and then it waits
			for _, lease := range []int64{0, m.lease(600)} {
				r := &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease, Ttl: 600, LockDelayMs: 60_000}
				err := m.Hold(bg(t), Connection{}, r, func(*coorddpb.HoldResponse) error { return errs.ErrPermissionDenied })
				if time.Sleep(time.Second); err == nil || len(m.keys("l")) != others {
					t.Fatalf("after %v, the queue is %v, want %d keys", err, m.keys("l"), others)
				}
			}
			m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: m.lease(600), Try: true})
		}
	})
}

// The end of a stream can reach the member after the next call with its lease. It does not release the lock of that
// call.
func TestLateEndOfHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		lease := m.lease(600)
		hold := func() *endable {
			s := m.holdEndable(t.Context(), &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease})
			s.want(t, held, none)
			return s
		}
		end := func(s *endable, left int) {
			t.Helper()
			s.end(nil)
			if err := testbed.Await(t, s.done); len(m.keys("l")) != left {
				t.Fatalf("after %v, the queue is %v, want %d keys", err, m.keys("l"), left)
			}
		}
		for range 2 { // the stream creates the key, and then it finds that of Lock
			s := hold()
			m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: lease})
			end(s, 1)
		}
		first, second := hold(), hold()
		end(first, 1)
		end(second, 0)
	})
}
