package typed_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"math"
	"sync"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testnode.ForExamples(m, &endpoints)) }

func start(t *testing.T) (context.Context, *client.Client) {
	return testnode.Context(t), testnode.Start(t).Client()
}

// pull returns a function that returns the next result of a watch.
func pull[T any](t *testing.T, watch iter.Seq2[T, error]) func() (T, error) {
	next, stop := iter.Pull2(watch)
	t.Cleanup(stop)
	return func() (T, error) {
		t.Helper()
		v, err, ok := next()
		if !ok {
			t.Fatal("the watch has ended")
		}
		return v, err
	}
}

func increment(n *int) error {
	*n++
	return nil
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func TestNoUpdateIsLost(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "n", 100)
	var wg sync.WaitGroup
	for range 5 {
		wg.Go(func() {
			for range 10 {
				if _, err := v.Update(ctx, increment); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if n, err := v.Get(ctx); n != 150 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
}

// Update keeps the lease of a key, and begins anew if the key ends with it.
func TestUpdateWithLease(t *testing.T) {
	ctx, c := start(t)
	m := typed.NewMap[int](c, "m/")
	granted, err := c.Grant(ctx, 3600)
	must.OK(t, err)
	lease := client.LeaseID(granted.ID)
	must.OK(t, m.Put(ctx, "k", 7, client.WithLease(lease)))
	_, err = m.Update(ctx, "k", increment)
	must.OK(t, err)
	n, err := m.Update(ctx, "k", func(n *int) error {
		if *n == 8 {
			_, err := c.Revoke(ctx, lease)
			must.OK(t, err)
		}
		return increment(n)
	})
	if n != 1 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
}

func TestUpdateWritesNothing(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "n", 0)
	var lost client.Cmp
	must.OK(t, concurrency.WithLock(ctx, c, "lock", func(ctx context.Context) error {
		lost = concurrency.Holds(ctx)
		_, err := v.Update(ctx, increment, lost)
		return err
	}))
	_, err := v.Update(ctx, increment, lost)
	wantIs(t, err, typed.ErrConditionFailed)
	refused := errors.New("refused")
	_, err = v.Update(ctx, func(n *int) error { *n = 9; return refused })
	wantIs(t, err, refused)
	if err := typed.NewValue(c, "n", 0.0).Put(ctx, math.NaN()); err == nil {
		t.Error("NaN was encoded")
	}
	if n, err := v.Get(ctx); n != 1 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
}

func TestInitialValue(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", map[string]int{"a": 1})
	for range 2 { // callers do not share it
		got, err := v.Get(ctx)
		if err != nil || !maps.Equal(got, map[string]int{"a": 1}) {
			t.Fatalf("got %v, %v", got, err)
		}
		got["b"] = 2
	}
	results := 0
	for _, err := range typed.NewValue(c, "k", math.NaN()).Watch(ctx) {
		if results++; err == nil {
			t.Error("NaN was encoded")
		}
	}
	if results != 1 {
		t.Errorf("%d results", results)
	}
}

// A loop that continues after each error ends with the context or the client.
func TestWatchEnds(t *testing.T) {
	ctx, c := start(t)
	canceled, cancel := context.WithCancelCause(ctx)
	enough := errors.New("enough")
	for _, end := range []struct {
		ctx  context.Context
		do   func()
		want error
	}{
		{canceled, func() { cancel(enough) }, enough},
		{ctx, func() { must.OK(t, c.Close()) }, client.ErrClosed},
	} {
		var results []error
		for _, err := range typed.NewMap[int](c, "m/").Watch(end.ctx) {
			results = append(results, err)
			end.do()
		}
		if len(results) != 2 || results[0] != nil {
			t.Fatalf("got %v", results)
		}
		wantIs(t, results[1], end.want)
	}
}

// A loop that is too far behind gets the net effect of what it has missed.
func TestSlowLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := start(t)
		m := typed.NewMap[int](c, "m/")
		must.OK(t, errors.Join(m.Put(ctx, "stays", 0), m.Put(ctx, "goes", 0)))
		next := pull(t, m.Watch(ctx))
		_, err := next()
		must.OK(t, err)
		must.OK(t, m.Delete(ctx, "goes"))
		for i := range cache.DefaultHistory {
			must.OK(t, m.Put(ctx, "busy", i+1))
		}
		synctest.Wait()
		got, err := next()
		want := map[string]int{"busy": cache.DefaultHistory}
		if err != nil || !maps.Equal(got.Put, want) || len(got.Deleted) != 1 || got.Deleted[0] != "goes" {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}
