package lock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server"
)

// regrant revokes a lease, and grants its id again.
func (m *member) regrant(id, ttl int64) {
	m.t.Helper()
	m.revoke(id)
	must.Get(m.node.Leases().LeaseGrant(bg(m.t), &rpcpb.LeaseGrantRequest{ID: id, TTL: ttl}))(m.t)
}

// A member does not promise the TTL of an earlier lease with the same id, even if a snapshot hides the new grant.
func TestTTLOfReusedID(t *testing.T) {
	t.Parallel()
	for _, bySnapshot := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			leader, rest := leading(t, clusterWith(t, 3, func(c *server.Config) {
				c.SnapshotCount = 20
				c.CatchUpEntries = raftnode.NoCatchUp
			}))
			m, id := rest[0], leader.lease(6000)
			m.mustLock(ask1("l", id))
			if bySnapshot {
				m.bed.Cut(m.name)
			}
			leader.regrant(id, 100)
			if bySnapshot {
				forgetHistory(leader, rest[1])
				m.bed.Heal(m.name)
				testbed.Until(t, "a snapshot", func() bool { return m.snapshots() > 0 })
				m.settle()
			}
			if r := m.mustLock(ask1("l", id)); r.RemainingTtlMs > 100_000 || r.RemainingTtlMs < 50_000 {
				t.Errorf("%d ms remain of a lease of 100 s", r.RemainingTtlMs)
			}
		})
	}
}

// questioned are the leases of a member, which call a function before each question about a TTL.
type questioned struct {
	*server.Leases
	before func()
}

func (l questioned) LeaseTimeToLive(ctx context.Context, r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
	l.before()
	return l.Leases.LeaseTimeToLive(ctx, r)
}

// A lease that locks again and again costs one question to the leader.
func TestTTLIsCached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, asked := one(t), 0
		m.withLeases(questioned{m.node.Leases(), func() { asked++ }})
		id := m.lease(600)
		for range 5 {
			m.mustUnlock(m.mustLock(ask1("l", id)))
		}
		if asked != 1 {
			t.Errorf("%d questions", asked)
		}
	})
}

// Neither a call nor a stream promises the TTL of a later lease, which gets the id before the leader answers.
func TestTTLOfLaterLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		id := m.lease(8)
		var armed atomic.Bool
		m.withLeases(questioned{m.node.Leases(), func() {
			if armed.Swap(false) {
				m.regrant(id, 600)
			}
		}})
		s := m.hold(&coorddpb.HoldRequest{Name: []byte("h"), Lease: id})
		s.want(t, held, none)
		armed.Store(true)
		if h := testbed.Await(t, s.news); h.State != lost {
			t.Errorf("the stream has sent %v", h)
		}
		armed.Store(true)
		if r, err := m.Lock(bg(t), Connection{}, ask1("l", id)); !errors.Is(err, errs.ErrSessionExpired) {
			t.Errorf("got %v, %v", r, err)
		}
	})
}

// A stream with a session releases nothing if a later call uses the lease of that session.
func TestLaterCallUsesSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		s := m.hold(&coorddpb.HoldRequest{Name: []byte("l"), Ttl: 20})
		r := m.mustLock(ask1("l", s.want(t, held, none).Lease))
		s.cancel()
		if time.Sleep(time.Duration(r.RemainingTtlMs-1) * time.Millisecond); !m.has(r.Key) {
			t.Error("the lock was released before the promised time")
		}
		m.untilQueue("l", 0)
	})
}
