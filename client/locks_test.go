package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/clock"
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

// Unlock goes to the leader once a response has shown it, while the requests for locks keep taking turns.
func TestUnlockGoesToLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c"}
		n := newNetwork(t, names...)
		var leader atomic.Uint64 // 0 if responses name none, like those of etcd
		for i, name := range names {
			header := func() *rpcpb.ResponseHeader {
				return &rpcpb.ResponseHeader{MemberId: uint64(i + 1), LeaderId: leader.Load()}
			}
			n.at(name).onLock = func(context.Context, *lockpb.LockRequest) (*lockpb.LockResponse, error) {
				return &lockpb.LockResponse{Header: header()}, nil
			}
			n.at(name).onUnlock = func(context.Context, *lockpb.UnlockRequest) (*lockpb.UnlockResponse, error) {
				return &lockpb.UnlockResponse{Header: header()}, nil
			}
		}
		c, ctx := n.client(names), deadline(t, time.Hour)
		synctest.Wait()
		// Each step has three hand-overs to find the leader, and counts the calls at each member in six more.
		step := func(what string, wantLocks, wantUnlocks [3]int) {
			t.Helper()
			var locks, unlocks [3]int
			for i := range 9 {
				l := must.Get(c.Lock(ctx, &lockpb.LockRequest{Name: []byte("m"), Lease: 7}))(t)
				u := must.Get(c.Unlock(ctx, &lockpb.UnlockRequest{Key: l.Key}))(t)
				if i >= 3 {
					locks[l.Header.MemberId-1]++
					unlocks[u.Header.MemberId-1]++
				}
			}
			if locks != wantLocks || unlocks != wantUnlocks {
				t.Errorf("%s: locks %v and unlocks %v, want %v and %v", what, locks, unlocks, wantLocks, wantUnlocks)
			}
		}
		even := [3]int{2, 2, 2}
		step("no leader is named", even, even)
		leader.Store(2)
		step("b leads", even, [3]int{0, 6, 0})
		leader.Store(3)
		step("c leads", even, [3]int{0, 0, 6})
		leader.Store(4)
		step("the leader is no endpoint", even, even)
		leader.Store(3)
		step("c leads again", even, [3]int{0, 0, 6})

		n.at("c").freeze()
		leader.Store(1)
		must.Get(c.Unlock(deadline(t, 3*time.Second), new(lockpb.UnlockRequest)))(t)
		step("a has replaced the frozen c", [3]int{3, 3, 0}, [3]int{6, 0, 0})
	})
}

// lag makes a member respond to nothing that needs the leader.
func lag(ctx context.Context, r *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
	if r.Linearizable {
		<-ctx.Done()
	}
	return new(rpcpb.MemberListResponse), ctx.Err()
}

// etcd deletes the key of a canceled request, even if another request holds the lock with it.
func TestLockAtEtcdHasOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		var open [2]atomic.Int64
		var lags, alone atomic.Bool
		for i, name := range []string{"a", "b"} {
			n.at(name).onLock = func(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
				defer open[i].Add(-1)
				return queue(&open[i], nil)(ctx, r)
			}
		}
		n.at("a").onMemberList = func(ctx context.Context, r *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
			if alone.Load() {
				return nil, grpcerr.ToStatus(errs.ErrNoLeader)
			}
			r.Linearizable = r.Linearizable && lags.Load()
			return lag(ctx, r)
		}
		c := n.client([]string{"a", "b"})
		synctest.Wait() // all endpoints are connected, so the first call goes to the first one
		go func() { _, _ = c.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("m"), Lease: 7}) }()
		for at, fault := range []*atomic.Bool{&lags, &alone} {
			time.Sleep(time.Second)
			fault.Store(true)
			for range 60 {
				time.Sleep(time.Second)
				if synctest.Wait(); open[0].Load()+open[1].Load() > 1 {
					t.Fatal("two requests are open")
				}
			}
			if open[at].Load() != 1 {
				t.Fatalf("the request is not at member %d", at)
			}
		}
	})
}

// A request that has begun at the only endpoint does not know whether that is etcd.
func TestLockStaysWhenEndpointsAreAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		var asked atomic.Int64
		n.at("a").onLock = queue(&asked, nil)
		n.at("b").onLock = queue(&asked, nil)
		n.at("a").onMemberList = lag
		c := n.client([]string{"a"})
		go func() { _, _ = c.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("m"), Lease: 7}) }()
		time.Sleep(time.Second)
		must.OK(t, c.SetEndpoints("a", "b"))
		c.Watch(t.Context(), "k")
		time.Sleep(5 * time.Minute)
		if got := asked.Load(); got != 1 {
			t.Errorf("asked %d times, want 1", got)
		}
	})
}

func TestSnapshotStaysAtLaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		n.at("a").onMemberList = lag
		n.at("a").onSnapshot = func(_ *rpcpb.SnapshotRequest, g grpc.ServerStreamingServer[rpcpb.SnapshotResponse]) error {
			_ = clock.Sleep(g.Context(), time.Minute)
			return g.Send(new(rpcpb.SnapshotResponse))
		}
		c := n.client([]string{"a", "b"})
		synctest.Wait()
		s, err := services.NewMaintenanceClient(c.Conn()).Snapshot(t.Context(), new(rpcpb.SnapshotRequest))
		if err == nil {
			_, err = s.Recv()
		}
		if err != nil {
			t.Error(err)
		}
	})
}

func TestCloseEndsLockAtRemovedEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		n.at("a").onLock = queue(new(atomic.Int64), nil)
		c, ctx := n.client([]string{"a", "b"}), deadline(t, time.Minute)
		synctest.Wait()
		go func() { _, _ = c.Lock(ctx, &lockpb.LockRequest{Name: []byte("m"), Lease: 7}) }()
		time.Sleep(time.Second)
		if err := c.SetEndpoints("b"); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		if _ = c.Close(); time.Since(begin) > time.Second {
			t.Errorf("Close took %v", time.Since(begin))
		}
	})
}
