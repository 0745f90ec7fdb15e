package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// queue makes a member answer Lock calls when free is closed, and counts the calls.
func queue(asked *atomic.Int64, free <-chan struct{}) func(context.Context, *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	return func(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
		asked.Add(1)
		select {
		case <-free:
			return &lockpb.LockResponse{Acquired: true, Lease: r.Lease}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// A Lock call waits at one member. It moves to another when that member is frozen, or cut off from
// a healthy cluster.
func TestLockWaits(t *testing.T) {
	t.Run("frozen", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { testLockWaits(t, true) }) })
	t.Run("cut off", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { testLockWaits(t, false) }) })
}

func testLockWaits(t *testing.T, frozen bool) {
	n := newNetwork(t, "a", "b")
	var asked [2]atomic.Int64
	var alone [2]atomic.Bool
	free := make(chan struct{})
	members := []*member{n.at("a"), n.at("b")}
	for i, m := range members {
		m.onLock = queue(&asked[i], free)
		m.onMemberList = func(context.Context, *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
			if alone[i].Load() {
				return nil, grpcerr.ToStatus(errs.ErrNoLeader)
			}
			return new(rpcpb.MemberListResponse), nil
		}
	}
	c := n.client([]string{"a", "b"})
	got := make(chan *lockpb.LockResponse, 1)
	go func() {
		r, _ := c.Lock(deadline(t, time.Hour), &lockpb.LockRequest{Name: []byte("m"), Lease: 7})
		got <- r
	}()
	after := func(what string, want int64) {
		t.Helper()
		time.Sleep(10 * time.Minute)
		if sum := asked[0].Load() + asked[1].Load(); sum != want {
			t.Fatalf("%s: asked %d times, want %d", what, sum, want)
		}
	}
	after("all is well", 1)
	at := 0
	if asked[1].Load() == 1 {
		at = 1
	}
	alone[0].Store(true)
	alone[1].Store(true)
	after("no leader", 1)
	alone[1-at].Store(false)
	if frozen {
		alone[at].Store(false)
		members[at].freeze()
	}
	after("one member is in trouble", 2)
	close(free)
	if r := <-got; !r.GetAcquired() || r.GetLease() != 7 || asked[1-at].Load() != 1 {
		t.Errorf("answer %v", r)
	}
}
