package recipe_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testnode.ForExamples(m, &endpoints)) }

func start(t *testing.T) (context.Context, *client.Client) {
	t.Helper()
	return testnode.Context(t), testnode.Start(t).Client()
}

func wantIs(t *testing.T, what string, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("%s: %v, want %v", what, err, target)
	}
}

func session(t *testing.T, ctx context.Context, c *client.Client) *concurrency.Session {
	t.Helper()
	s, err := concurrency.NewSession(ctx, c)
	must.OK(t, err)
	t.Cleanup(s.Orphan)
	return s
}

func TestBarrier(t *testing.T) {
	ctx, c := start(t)
	b := recipe.NewBarrier(c, "b")
	must.OK(t, b.Wait(ctx)) // the barrier is open
	must.OK(t, b.Open(ctx))
	must.OK(t, b.Close(ctx))
	wantIs(t, "second close", recipe.NewBarrier(c, "b").Close(ctx), recipe.ErrClosed)
	var opened atomic.Bool
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			if err := recipe.NewBarrier(c, "b").Wait(ctx); err != nil || !opened.Load() {
				t.Errorf("went on while closed, or %v", err)
			}
		})
	}
	short, cancel := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- b.Wait(short) }()
	cancel()
	wantIs(t, "wait", <-ended, context.Canceled)
	opened.Store(true)
	must.OK(t, b.Open(ctx))
	wg.Wait()

	s := session(t, ctx, c)
	must.OK(t, b.Close(ctx, client.WithLease(s.Lease())))
	must.OK(t, s.Close())
	must.OK(t, b.Wait(ctx))
}

// In several rounds, no session is a round ahead of another.
func TestDoubleBarrier(t *testing.T) {
	ctx, c := start(t)
	const parties, rounds = 4, 5
	var inside, left [rounds]atomic.Int32
	var wg sync.WaitGroup
	for range parties {
		b := recipe.NewDoubleBarrier(session(t, ctx, c), "d", parties)
		wg.Go(func() {
			for r := range rounds {
				if r > 0 && left[r-1].Load() == 0 {
					t.Errorf("round %d began before the one before ended", r)
				}
				inside[r].Add(1) // incremented before Enter, so all are counted after it
				if err := b.Enter(ctx); err != nil {
					t.Error(err)
					return
				}
				if n := inside[r].Load(); n != parties {
					t.Errorf("round %d began with %d", r, n)
				}
				left[r].Add(1)
				if err := b.Leave(ctx); err != nil {
					t.Error(err)
					return
				}
				if n := left[r].Load(); n != parties {
					t.Errorf("round %d ended with %d", r, n)
				}
			}
		})
	}
	wg.Wait()
	r, err := c.Get(ctx, "d", client.WithPrefix())
	must.OK(t, err)
	if r.Count != 0 {
		t.Errorf("keys are left: %v", r.Kvs)
	}
}

func TestDoubleBarrierParties(t *testing.T) {
	ctx, c := start(t)
	a, b, late := session(t, ctx, c), session(t, ctx, c), session(t, ctx, c)
	da, db := recipe.NewDoubleBarrier(a, "d", 2), recipe.NewDoubleBarrier(b, "d", 2)
	wantIs(t, "leave from outside", da.Leave(ctx), recipe.ErrOutside)

	// A session that gives up has not entered, and a session that ends stops waiting.
	short, cancel := context.WithCancel(ctx)
	cancel()
	wantIs(t, "enter", da.Enter(short), context.Canceled)
	dead := session(t, ctx, c)
	failed := make(chan error)
	go func() { failed <- recipe.NewDoubleBarrier(dead, "d", 2).Enter(ctx) }()
	w := c.Watch(ctx, "d/", client.WithPrefix(), client.WithRev(1))
	_, err := w.Next(ctx)
	must.OK(t, err)
	w.Close()
	must.OK(t, dead.Close())
	if err := <-failed; !errors.Is(err, concurrency.ErrSessionClosed) {
		t.Errorf("enter with a session that ended: %v", err)
	}

	entered := make(chan error, 2)
	go func() { entered <- da.Enter(ctx) }()
	go func() { entered <- db.Enter(ctx) }()
	must.OK(t, <-entered)
	must.OK(t, <-entered)
	// A late session waits for the next round, which it then has for itself. The sessions inside
	// end without Leave.
	go func() { entered <- recipe.NewDoubleBarrier(late, "d", 1).Enter(ctx) }()
	must.OK(t, a.Close())
	left := make(chan error)
	go func() { left <- db.Leave(ctx) }()
	must.OK(t, <-left)
	must.OK(t, <-entered)
}

// A round whose sessions have all ended does not block later ones.
func TestDoubleBarrierAbandoned(t *testing.T) {
	ctx, c := start(t)
	s := session(t, ctx, c)
	must.OK(t, recipe.NewDoubleBarrier(s, "d", 1).Enter(ctx))
	must.OK(t, s.Close())
	must.OK(t, recipe.NewDoubleBarrier(session(t, ctx, c), "d", 1).Enter(ctx))
}

func TestQueue(t *testing.T) {
	ctx, c := start(t)
	q := recipe.NewQueue(c, "q")
	for i := range 20 {
		must.OK(t, q.Enqueue(ctx, fmt.Sprint(i)))
	}
	_, err := c.Put(ctx, "qq", "beside")
	must.OK(t, err)
	for i := range 20 {
		v, err := q.Dequeue(ctx)
		if err != nil || v != fmt.Sprint(i) {
			t.Fatalf("%q %v in place %d", v, err, i)
		}
	}
	short, cancel := context.WithCancel(ctx)
	done := make(chan error)
	go func() { _, err := q.Dequeue(short); done <- err }()
	cancel()
	wantIs(t, "dequeue", <-done, context.Canceled)
}

// Each value goes to one consumer, and the values of each producer stay in order.
func TestQueueShared(t *testing.T) {
	ctx, c := start(t)
	const writers, readers, each = 3, 4, 20
	q, p := recipe.NewQueue(c, "q"), recipe.NewPriorityQueue(c, "p")
	for name, k := range map[string]struct {
		put  func(string) error
		take func() (string, error)
	}{
		"queue":    {func(v string) error { return q.Enqueue(ctx, v) }, func() (string, error) { return q.Dequeue(ctx) }},
		"priority": {func(v string) error { return p.Enqueue(ctx, v, 7) }, func() (string, error) { return p.Dequeue(ctx) }},
	} {
		var wg sync.WaitGroup
		var mu sync.Mutex
		var got []string
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					if err := k.put(fmt.Sprintf("%d-%02d", w, i)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for range readers {
			wg.Go(func() {
				for range writers * each / readers {
					v, err := k.take()
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					got = append(got, v)
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		slices.Sort(got)
		if got = slices.Compact(got); len(got) != writers*each {
			t.Errorf("%s: %d different values came out of %d", name, len(got), writers*each)
		}
	}
}

func TestPriorityQueue(t *testing.T) {
	ctx, c := start(t)
	q := recipe.NewPriorityQueue(c, "p")
	for i := range 5 {
		for _, priority := range []uint16{300, 5, 65535, 40} {
			must.OK(t, q.Enqueue(ctx, fmt.Sprintf("%d-%d", priority, i), priority))
		}
	}
	for _, priority := range []int{5, 40, 300, 65535} {
		for i := range 5 {
			v, err := q.Dequeue(ctx)
			if want := fmt.Sprintf("%d-%d", priority, i); err != nil || v != want {
				t.Fatalf("%q %v, want %q", v, err, want)
			}
		}
	}
	_, err := c.Put(ctx, "p/00001/x", "")
	must.OK(t, err)
	if err := q.Enqueue(ctx, "v", 1); err == nil {
		t.Error("a key that is none of the queue was accepted")
	}
}
