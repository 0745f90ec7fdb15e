package lessor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

type request = requestpb.InternalRaftRequest

func entryOf(r *request, index uint64) *raftpb.Entry {
	data, _ := r.MarshalVT()
	return &raftpb.Entry{Index: &index, Term: new(uint64(1)), Data: data}
}

// screened returns a request as the leader would append it now.
func (m *member) screened(r *request) *request {
	e, result := entryOf(r, 0), new(request)
	m.c.members[0].Screen(r.GetHeader().GetLeaseTerm(), []*raftpb.Entry{e})
	_ = result.UnmarshalVT(e.Data)
	return result
}

// slowQueue is a member whose own proposals enter the log when open is closed.
type slowQueue struct {
	Member
	open chan struct{}
}

func (m *slowQueue) Propose(ctx context.Context, r *request) (any, error) {
	if r.GetHeader().GetLeaseTerm() != 0 {
		<-m.open
	}
	return m.Member.Propose(ctx, r)
}

func (m *slowQueue) Enqueue(ctx context.Context, r *request) (func() (any, error), error) {
	return func() (any, error) { return m.Propose(ctx, r) }, nil
}

// withQueuedExpiry runs test with single revokes, and with entries that expire many leases. A checkpoint
// and the expiry of lease 1 wait for a call of proceed.
func withQueuedExpiry(t *testing.T, test func(t *testing.T, m *member, proceed func())) {
	for _, level := range []func(*Options){func(*Options) {}, expiringMany(func([]int64) error { return nil })} {
		synctest.Test(t, func(t *testing.T) {
			q := &slowQueue{open: make(chan struct{})}
			c, end := start(t, 1, level, func(o *Options) { q.Member, o.Member = o.Member, q })
			defer end()
			close(c.revoke)
			c.grantMany(t, 1, 20)
			<-time.After(21 * time.Second)
			test(t, c.members[0], func() { close(q.open); synctest.Wait() })
		})
	}
}

func TestScreenSparesTheNextLease(t *testing.T) {
	withQueuedExpiry(t, func(t *testing.T, m *member, proceed func()) {
		if _, err := m.LeaseRevoke(t.Context(), &rpcpb.LeaseRevokeRequest{ID: 1}); err != nil {
			t.Error(err)
		}
		m.grant(t, 1, 600)
		proceed()
		if l, _ := m.c.table.Get(1); l.Left() != 600 {
			t.Errorf("the new lease is %+v", l)
		}
	})
}

func TestExpiryAwaitsTheResultOfARevoke(t *testing.T) {
	withQueuedExpiry(t, func(t *testing.T, m *member, proceed func()) {
		m.Appended([]*raftpb.Entry{entryOf(&request{LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: 1}}, 100)})
		proceed()
		if l, _ := m.c.table.Get(1); l.Left() != 20 {
			t.Errorf("behind the revoke, the lease is %+v", l)
		}
		m.Applied(100, 1) // the revoke was refused
		if <-time.After(time.Second); m.c.table.Len() != 0 {
			t.Error("the lease has not ended")
		}
	})
}

func TestFutileGrantDelaysNoExpiry(t *testing.T) {
	withQueuedExpiry(t, func(t *testing.T, m *member, proceed func()) {
		m.Appended([]*raftpb.Entry{entryOf(&request{LeaseGrant: &rpcpb.LeaseGrantRequest{ID: 1}}, 100)})
		if proceed(); m.c.table.Len() != 0 {
			t.Error("the lease has not ended")
		}
	})
}
