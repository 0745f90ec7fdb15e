package concurrency_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// late is a connection that stores a transaction instead of sending it while hold is set.
type late struct {
	grpc.ClientConnInterface
	hold atomic.Bool
	kept atomic.Pointer[rpcpb.TxnRequest]
}

func (l *late) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if r, ok := args.(*rpcpb.TxnRequest); ok && l.hold.Load() {
		l.kept.Store(proto.CloneOf(r))
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	return l.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// An Unlock that was given up and arrives late does not release the next lock of the session.
func TestLateUnlock(t *testing.T) { synctest.Test(t, testLateUnlock) }

func testLateUnlock(t *testing.T) {
	n := testnode.Start(t)
	conn := &late{ClientConnInterface: n.Conn()}
	l := concurrency.NewLocker(session(t, fresh(t, conn), concurrency.WithTTL(2*time.Second)), "m")
	l.Lock()
	conn.hold.Store(true)
	func() {
		defer func() { _ = recover() }()
		l.Unlock()
	}()
	conn.hold.Store(false)
	l.Lock()
	must.OK(t, conn.ClientConnInterface.Invoke(testnode.Context(t), services.KV_Txn_FullMethodName, conn.kept.Load(), new(rpcpb.TxnResponse)))
	wantIs(t, "beside the holder", concurrency.NewMutex(session(t, n.Client()), "m").TryLock(testnode.Context(t)), concurrency.ErrLocked)
}

// lateLock is a connection that stores the next Lock request instead of sending it, if hold is set.
type lateLock struct {
	grpc.ClientConnInterface
	hold atomic.Bool
	kept atomic.Pointer[lockpb.LockRequest]
}

func (l *lateLock) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if r, ok := args.(*lockpb.LockRequest); ok && l.hold.CompareAndSwap(true, false) {
		l.kept.Store(proto.CloneOf(r))
		return status.Error(codes.Unavailable, "the connection broke")
	}
	return l.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// A Lock request of a semaphore that arrives after its call has ended changes nothing, whether the
// call succeeded with a second request or was given up.
func TestLateSemaphoreRequests(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	conn := &lateLock{ClientConnInterface: n.Conn()}
	m := concurrency.NewSemaphore(session(t, fresh(t, conn)), "m", 2)
	arrive := func() {
		t.Helper()
		err := n.Conn().Invoke(ctx, services.Lock_Lock_FullMethodName, conn.kept.Load(), new(lockpb.LockResponse))
		wantIs(t, "the late request", grpcerr.FromStatus(err), errs.ErrLockCondition)
	}
	for range 2 {
		conn.hold.Store(true)
		must.OK(t, m.Lock(ctx))
		arrive()
		must.OK(t, m.Unlock(ctx))
		arrive()
		count(t, n.Client(), "m/", 0)
	}

	holder := concurrency.NewMutex(session(t, n.Client()), "m")
	must.OK(t, holder.Lock(ctx))
	conn.hold.Store(true)
	if err := m.TryLock(ctx); err == nil {
		t.Fatal("it got the lock beside a holder")
	}
	must.OK(t, holder.Unlock(ctx))
	arrive()
	count(t, n.Client(), "m/", 0)
}

// A lease may have a negative id.
func TestSemaphoreOfNegativeLease(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	_, err := c.Grant(ctx, 60, client.WithLeaseID(-5))
	must.OK(t, err)
	m := concurrency.NewSemaphore(session(t, c, concurrency.WithLease(-5)), "m", 2)
	must.OK(t, m.Lock(ctx))
	must.OK(t, m.Unlock(ctx))
	count(t, c, "m/", 0)
}

// narrow is a connection of a user who may only use keys below a prefix.
type narrow struct {
	grpc.ClientConnInterface
	prefix string
}

func (n *narrow) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if r, ok := args.(*rpcpb.TxnRequest); ok {
		for _, c := range r.Compare {
			if !strings.HasPrefix(string(c.Key), n.prefix) {
				return grpcerr.ToStatus(errs.ErrPermissionDenied)
			}
		}
	}
	return n.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// A user needs no permission for keys outside of the lock, also after replies were lost.
func TestNarrowPermission(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	f := &flaky{ClientConnInterface: &narrow{n.Conn(), "m/"}}
	m := concurrency.NewMutex(session(t, fresh(t, f)), "m")
	must.OK(t, m.Lock(ctx))
	must.OK(t, m.Unlock(ctx))
	f.mu.Lock()
	f.lose = []string{txnMethod, txnMethod}
	f.mu.Unlock()
	must.OK(t, m.Lock(ctx))
	other := concurrency.NewMutex(session(t, n.Client()), "m")
	wantIs(t, "beside the holder", other.TryLock(ctx), concurrency.ErrLocked)
	must.OK(t, m.Unlock(ctx))
	must.OK(t, other.TryLock(ctx))
}
