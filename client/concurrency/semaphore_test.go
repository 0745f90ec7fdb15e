package concurrency_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestSemaphore(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	two := func() *concurrency.Semaphore {
		return concurrency.NewSemaphore(session(t, c), "m", 2)
	}
	a, b, d := two(), two(), two()
	must.OK(t, a.Lock(ctx))
	must.OK(t, b.TryLock(ctx))
	wantIs(t, "a third", d.TryLock(ctx), concurrency.ErrLocked)
	wantIs(t, "a plain lock", concurrency.NewMutex(session(t, c), "m").TryLock(ctx), concurrency.ErrLocked)
	wantIs(t, "twice", a.Lock(ctx), concurrency.ErrInUse)
	other := concurrency.NewSemaphore(session(t, c), "m", 3)
	wantIs(t, "another limit", other.Lock(ctx), concurrency.ErrMixedLimits)
	count(t, c, "m/", 2)
	r, err := c.Txn(ctx).If(a.IsOwner(), b.IsOwner()).Commit()
	must.OK(t, err)
	if !r.Succeeded || a.FencingToken() >= b.FencingToken() {
		t.Errorf("tokens %d and %d, owners %v", a.FencingToken(), b.FencingToken(), r.Succeeded)
	}

	done := make(chan error, 1)
	go func() { done <- d.Lock(ctx) }()
	count(t, c, "m/", 3)
	must.OK(t, a.Unlock(ctx))
	must.OK(t, <-done)
	wantIs(t, "second unlock", a.Unlock(ctx), concurrency.ErrNotHeld)

	held, stop := d.WhileHeld(ctx)
	defer stop()
	_, err = c.Delete(ctx, d.Key())
	must.OK(t, err)
	<-held.Done()
	wantIs(t, "cause", context.Cause(held), concurrency.ErrLost)
	wantIs(t, "unlock of a lost lock", d.Unlock(ctx), concurrency.ErrNotHeld)
	must.OK(t, d.TryLock(ctx))
}

// A waiter fails as soon as its session or its context ends, and deletes its key.
func TestSemaphoreWaiterFails(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	must.OK(t, concurrency.NewSemaphore(session(t, c), "m", 1).Lock(ctx))
	for _, kase := range []struct {
		name string
		end  func(s *concurrency.Session, cancel context.CancelCauseFunc)
		want error
	}{
		{"revoked", func(s *concurrency.Session, _ context.CancelCauseFunc) {
			_, err := c.Revoke(ctx, s.Lease())
			must.OK(t, err)
		}, concurrency.ErrSessionExpired},
		{"deleted", func(s *concurrency.Session, _ context.CancelCauseFunc) {
			_, err := c.Delete(ctx, concurrency.NewMutex(s, "m").Key())
			must.OK(t, err)
		}, concurrency.ErrLost},
		{"orphaned", func(s *concurrency.Session, _ context.CancelCauseFunc) { s.Orphan() }, concurrency.ErrSessionClosed},
		{"cancelled", func(_ *concurrency.Session, cancel context.CancelCauseFunc) { cancel(nil) }, context.Canceled},
		{"cause", func(_ *concurrency.Session, cancel context.CancelCauseFunc) { cancel(errs.ErrStopped) }, errs.ErrStopped},
	} {
		t.Run(kase.name, func(t *testing.T) {
			s := session(t, c)
			wait, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			failed := make(chan error, 1)
			go func() { failed <- concurrency.NewSemaphore(s, "m", 1).Lock(wait) }()
			count(t, c, "m/", 2)
			kase.end(s, cancel)
			wantIs(t, "lock", <-failed, kase.want)
			count(t, c, "m/", 1)
		})
	}
	s := session(t, c)
	_, err := c.Revoke(ctx, s.Lease())
	must.OK(t, err)
	wantIs(t, "lock without a lease", concurrency.NewSemaphore(s, "n", 1).Lock(ctx), concurrency.ErrSessionExpired)
}

// Others get a lost lock only after the lock delay, and a released one at once.
func TestLockDelay(t *testing.T) { synctest.Test(t, testLockDelay) }

func testLockDelay(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := context.Background()
	const delay = 30 * time.Second
	first := concurrency.NewSemaphore(session(t, c), "m", 1, concurrency.WithLockDelay(delay))
	next := concurrency.NewMutex(session(t, c), "m")
	took := func(end func()) time.Duration {
		must.OK(t, first.Lock(ctx))
		done := make(chan error, 1)
		go func() { done <- next.Lock(ctx) }()
		count(t, c, "m/", 3) // including the guard
		begin := time.Now()
		end()
		must.OK(t, <-done)
		must.OK(t, next.Unlock(ctx))
		return time.Since(begin)
	}
	if d := took(func() { must.OK(t, first.Unlock(ctx)) }); d > time.Second {
		t.Errorf("given back, it is free after %v", d)
	}
	lose := func() {
		_, err := c.Delete(ctx, first.Key())
		must.OK(t, err)
	}
	if d := took(lose); d < delay || d > delay+5*time.Second {
		t.Errorf("lost, it is free after %v", d)
	}
}

// The key of an earlier request has no lock delay. Lock replaces it.
func TestLockDelayAfterLeftover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.Start(t).Client()
		ctx, s := testnode.Context(t), session(t, c)
		leftover := must.Get(c.Lock(ctx, &lockpb.LockRequest{Name: []byte("m"), Lease: int64(s.Lease())}))(t)
		m := concurrency.NewSemaphore(s, "m", 1, concurrency.WithLockDelay(time.Minute))
		must.OK(t, m.Lock(ctx))
		if m.FencingToken() <= leftover.FencingToken {
			t.Errorf("token %d after %d", m.FencingToken(), leftover.FencingToken)
		}
		count(t, c, "m/", 2) // including the guard
	})
}

// Responses to Lock and Unlock are lost.
func TestRepeatedSemaphore(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	f, c := over(t, n)
	m := concurrency.NewSemaphore(session(t, c), "m", 2, concurrency.WithLockDelay(time.Hour))
	lose := func(after func()) {
		f.mu.Lock()
		f.lose, f.after = []string{services.Lock_Lock_FullMethodName, services.Lock_Unlock_FullMethodName}, after
		f.mu.Unlock()
	}
	lose(nil)
	must.OK(t, m.Lock(ctx))
	count(t, c, "m/", 2)
	must.OK(t, m.Unlock(ctx))
	count(t, c, "m/", 0)

	// The context ends before the response arrives. The key and the guard are deleted.
	short, cancel := context.WithCancel(ctx)
	lose(cancel)
	wantIs(t, "lock", m.Lock(short), context.Canceled)
	count(t, c, "m/", 0)
	must.OK(t, m.Lock(ctx))
}

// etcd is a connection to a server whose Lock service only knows the name and the lease.
type etcd struct{ grpc.ClientConnInterface }

func (e etcd) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if r, ok := args.(*lockpb.LockRequest); ok {
		args = &lockpb.LockRequest{Name: r.Name, Lease: r.Lease}
	}
	err := e.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if r, ok := reply.(*lockpb.LockResponse); ok && err == nil {
		*r = lockpb.LockResponse{Header: r.Header, Key: r.Key}
	}
	return err
}

// A server that grants an ordinary lock instead of a semaphore is detected, and the lock is
// released.
func TestSemaphoreUnsupported(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	c := fresh(t, etcd{n.Conn()})
	m := concurrency.NewSemaphore(session(t, c), "m", 2)
	for _, lock := range []func(context.Context) error{m.Lock, m.TryLock} {
		wantIs(t, "lock", lock(ctx), errors.ErrUnsupported)
		if m.FencingToken() != 0 {
			t.Error("it is held")
		}
		count(t, n.Client(), "m/", 0)
	}
}

// The leftover of a Mutex does not prevent a semaphore, and is replaced.
func TestSemaphoreAfterLeftover(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	f, c := over(t, n)
	s := session(t, c)
	l := concurrency.NewLocker(s, "m")
	l.Lock()
	f.refuse.Store(true)
	func() {
		defer func() { _ = recover() }()
		l.Unlock()
	}()
	f.refuse.Store(false)
	m := concurrency.NewSemaphore(s, "m", 2)
	must.OK(t, m.Lock(ctx))
	must.OK(t, concurrency.NewSemaphore(session(t, c), "m", 2).TryLock(ctx))
	r, err := c.Get(ctx, m.Key(), client.WithCountOnly())
	must.OK(t, err)
	if r.Count != 1 {
		t.Errorf("%d keys", r.Count)
	}
}

// broken is a connection that breaks during the first Lock call without the member noticing.
type broken struct {
	grpc.ClientConnInterface
	cut  chan struct{}
	ends context.Context // context of the call on the member
}

func (b broken) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	select {
	case <-b.cut:
		return b.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	default:
	}
	if method != services.Lock_Lock_FullMethodName {
		return b.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	go func() {
		_ = b.ClientConnInterface.Invoke(b.ends, method, args, new(lockpb.LockResponse)) // the caller is gone
	}()
	<-b.cut
	return status.Error(codes.Unavailable, "the connection broke")
}

// A waiter keeps its position in the queue when it has to repeat the request.
func TestSemaphoreKeepsPlace(t *testing.T) {
	n := testnode.Start(t)
	c := n.Client()
	ctx := testnode.Context(t)
	ends, end := context.WithCancel(ctx)
	defer end()
	b := broken{n.Conn(), make(chan struct{}), ends}
	holder, m := concurrency.NewSemaphore(session(t, c), "m", 1), concurrency.NewSemaphore(session(t, fresh(t, b)), "m", 1)
	must.OK(t, holder.Lock(ctx))
	got, behind := make(chan error, 1), make(chan error, 1)
	go func() { got <- m.Lock(ctx) }()
	count(t, c, "m/", 2)
	place, err := c.Get(ctx, m.Key())
	must.OK(t, err)
	go func() { behind <- concurrency.NewSemaphore(session(t, c), "m", 1).Lock(ctx) }()
	count(t, c, "m/", 3)

	close(b.cut)
	w := c.Watch(ctx, m.Key(), client.WithRev(place.Header.Revision+1))
	defer w.Close()
	_, err = w.Next(ctx) // the second request uses the existing key
	must.OK(t, err)
	end()
	must.OK(t, holder.Unlock(ctx))
	must.OK(t, <-got)
	if m.FencingToken() != place.Kvs[0].CreateRevision {
		t.Errorf("token %d, want that of the first request, %d", m.FencingToken(), place.Kvs[0].CreateRevision)
	}
	must.OK(t, m.Unlock(ctx))
	must.OK(t, <-behind)
}
