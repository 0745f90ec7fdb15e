package lessor

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// expiringMany lets a member expire many leases with one entry, if admit returns nil.
func expiringMany(admit func(ids []int64) error) func(*Options) {
	return func(o *Options) {
		o.CanExpireMany = func() bool { return true }
		o.Member = admitting{o.Member, admit}
	}
}

// admitting is a member that asks admit before it proposes an expiry.
type admitting struct {
	Member
	admit func(ids []int64) error
}

func (m admitting) Propose(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	if r.LeaseExpiry != nil {
		if err := m.admit(r.LeaseExpiry.Ids); err != nil {
			return nil, err
		}
	}
	return m.Member.Propose(ctx, r)
}

// grantMany grants the leases from 1 to n.
func (c *cluster) grantMany(t *testing.T, n, ttl int64) {
	for id := range n {
		if _, err := c.members[0].LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{ID: id + 1, TTL: ttl}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLeaseWithoutRoomKeepsNoOther(t *testing.T) {
	for _, refusal := range []error{status.Error(codes.FailedPrecondition, "full"), errs.ErrRequestTooLarge} {
		synctest.Test(t, func(t *testing.T) {
			var room atomic.Bool
			c, end := start(t, 1, expiringMany(func(ids []int64) error {
				if slices.Contains(ids, 7) && !room.Load() {
					return refusal
				}
				return nil
			}))
			defer end()
			c.grantMany(t, 100, 2)
			<-time.After(2100 * time.Millisecond)
			if left := c.table.List(); len(left) != 1 || left[0].ID != 7 {
				t.Errorf("left: %v", left)
			}
			room.Store(true)
			if <-time.After(time.Second); c.table.Len() != 0 {
				t.Error("the lease has not ended")
			}
		})
	}
}

func TestLateExpirySparesNewLeaseWithSameID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		admitted := make(chan error)
		c, end := start(t, 1, expiringMany(func([]int64) error { return <-admitted }))
		defer end()
		close(c.revoke)
		c.grantMany(t, 2, 2)
		<-time.After(3 * time.Second)
		if _, err := c.members[0].LeaseRevoke(t.Context(), &rpcpb.LeaseRevokeRequest{ID: 1}); err != nil {
			t.Fatal(err)
		}
		c.grantMany(t, 1, 10)
		close(admitted)
		synctest.Wait()
		if left := c.table.List(); len(left) != 1 || left[0].ID != 1 {
			t.Errorf("left: %v", left)
		}
	})
}

// stuckLog is a member whose checkpoints get no result.
type stuckLog struct {
	Member
	batches atomic.Int32
}

func (m *stuckLog) Enqueue(ctx context.Context, _ *requestpb.InternalRaftRequest) (func() (any, error), error) {
	m.batches.Add(1)
	return func() (any, error) { <-ctx.Done(); return nil, ctx.Err() }, nil
}

func TestCheckpointsDoNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(stuckLog)
		c, end := start(t, 1, func(o *Options) { log.Member, o.Member = o.Member, log })
		defer end()
		c.grantMany(t, 10_000, 60)
		<-time.After(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if c.members[0].Settle(ctx); log.batches.Load() != maxCheckpoints {
			t.Errorf("%d batches before a handover", log.batches.Load())
		}
		log.batches.Store(0)
		if <-time.After(15 * time.Second); log.batches.Load() != maxCheckpoints {
			t.Errorf("%d batches after a step", log.batches.Load())
		}
	})
}
