package concurrency_test

import (
	"testing"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMutexWithOptions(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	mutex := func(opts ...concurrency.MutexOption) *concurrency.Mutex {
		return concurrency.NewMutex(session(t, c), "m", opts...)
	}
	a, b := mutex(concurrency.WithLimit(2)), concurrency.NewSemaphore(session(t, c), "m", 2)
	must.OK(t, b.Lock(ctx))
	must.OK(t, a.Lock(ctx))
	wantIs(t, "a third", mutex(concurrency.WithLimit(2)).TryLock(ctx), concurrency.ErrLocked)
	r, err := c.Txn(ctx).If(a.IsOwner()).Commit()
	must.OK(t, err)
	if !r.Succeeded || a.FencingToken() <= b.FencingToken() {
		t.Errorf("token %d after %d, owner %v", a.FencingToken(), b.FencingToken(), r.Succeeded)
	}
	must.OK(t, a.Unlock(ctx))
	must.OK(t, b.Unlock(ctx))

	delayed := mutex(concurrency.WithLockDelay(time.Hour))
	must.OK(t, delayed.Lock(ctx))
	must.OK(t, delayed.Unlock(ctx))
	count(t, c, "m/", 0)
	must.OK(t, delayed.Lock(ctx))
	_, err = c.Delete(ctx, delayed.Key())
	must.OK(t, err)
	wantIs(t, "after a loss", mutex().TryLock(ctx), concurrency.ErrLocked)
}
