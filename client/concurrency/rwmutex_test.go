package concurrency_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestRWMutex(t *testing.T) {
	c := testnode.Start(t).Client()
	ctx := testnode.Context(t)
	r1, r2, w := concurrency.NewRWMutex(session(t, c), "m"), concurrency.NewRWMutex(session(t, c), "m"), concurrency.NewRWMutex(session(t, c), "m")
	plain := concurrency.NewMutex(session(t, c), "m")
	must.OK(t, r1.RLock(ctx))
	must.OK(t, r2.RLock(ctx)) // both readers hold the lock
	wantIs(t, "write beside readers", w.TryLock(ctx), concurrency.ErrLocked)
	wantIs(t, "mutex beside readers", plain.TryLock(ctx), concurrency.ErrLocked)
	wantIs(t, "write while reading", r1.Lock(ctx), concurrency.ErrInUse)
	locked := make(chan error, 1)
	go func() { locked <- w.Lock(ctx) }()
	count(t, c, "m/", 3)
	late := concurrency.NewRWMutex(session(t, c), "m")
	// Otherwise writers would starve.
	wantIs(t, "reader behind a writer", late.TryRLock(ctx), concurrency.ErrLocked)
	must.OK(t, r1.RUnlock(ctx))
	must.OK(t, r2.RUnlock(ctx))
	must.OK(t, <-locked)
	wantIs(t, "read while writing", w.RLock(ctx), concurrency.ErrInUse)
	read := make(chan error, 1)
	go func() { read <- late.RLock(ctx) }()
	count(t, c, "m/", 2)
	must.OK(t, w.Unlock(ctx))
	must.OK(t, <-read)
	if late.Reader().FencingToken() == 0 || late.Writer().FencingToken() != 0 {
		t.Error("tokens do not tell who reads")
	}
	must.OK(t, late.RUnlock(ctx))

	must.OK(t, plain.Lock(ctx))
	wantIs(t, "reader beside a mutex", late.TryRLock(ctx), concurrency.ErrLocked)
	must.OK(t, plain.Unlock(ctx))
	must.OK(t, late.TryRLock(ctx))
	must.OK(t, late.RUnlock(ctx))
	must.OK(t, late.TryLock(ctx))
	must.OK(t, late.Unlock(ctx))
	count(t, c, "m", 0)
}

// Random readers and writers use the lock, and a writer always holds it alone.
func TestRWMutexExcludes(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	var reading, writing atomic.Int32
	var wg sync.WaitGroup
	check := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	for i := range 6 {
		m := concurrency.NewRWMutex(session(t, n.Client()), "m")
		wg.Go(func() {
			for j := range 15 {
				if (i+j)%3 == 0 {
					check(m.Lock(ctx))
					if writing.Add(1) != 1 || reading.Load() != 0 {
						t.Error("a writer is not alone")
					}
					writing.Add(-1)
					check(m.Unlock(ctx))
					continue
				}
				check(m.RLock(ctx))
				reading.Add(1)
				if writing.Load() != 0 {
					t.Error("a reader reads while one writes")
				}
				reading.Add(-1)
				check(m.RUnlock(ctx))
			}
		})
	}
	wg.Wait()
}

// A reader's leftover owner key is not turned into a writer's, because other readers may have
// passed it.
func TestReaderLeftBehind(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	f, c := over(t, n)
	s := session(t, c)
	m := concurrency.NewRWMutex(s, "m")
	_, err := c.Put(ctx, m.Reader().Key(), "\x00coordd-lock shared", client.WithLease(s.Lease()))
	must.OK(t, err)
	other := concurrency.NewRWMutex(session(t, n.Client()), "m")
	must.OK(t, other.RLock(ctx)) // does not wait for the leftover

	heir := concurrency.NewRWMutex(session(t, c, concurrency.WithLease(s.Lease())), "m")
	f.mu.Lock()
	f.lose = []string{txnMethod, txnMethod}
	f.mu.Unlock()
	wantIs(t, "try", heir.TryLock(ctx), concurrency.ErrLocked)
	locked := make(chan error, 1)
	go func() { locked <- heir.Lock(ctx) }()
	count(t, c, "m/", 2)
	must.OK(t, other.RUnlock(ctx))
	must.OK(t, <-locked)
	must.OK(t, heir.Unlock(ctx))
}

// More readers than fit into a page wait for the writer before them, and not for each other.
func TestManyReaders(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	c := n.Client()
	w := concurrency.NewMutex(session(t, c), "m")
	must.OK(t, w.Lock(ctx))
	const many = 130
	var wg sync.WaitGroup
	for range many {
		m := concurrency.NewRWMutex(session(t, c), "m")
		wg.Go(func() {
			if err := m.RLock(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	count(t, c, "m/", many+1)
	wantIs(t, "try", w.Lock(ctx), concurrency.ErrInUse)
	must.OK(t, w.Unlock(ctx))
	wg.Wait()
	count(t, c, "m/", many)
	must.OK(t, concurrency.NewRWMutex(session(t, c), "m").TryRLock(ctx))
}
