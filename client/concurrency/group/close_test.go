package group_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestCloseEndsTheCallsOfADerivedClient(t *testing.T) {
	testenv.SkipLong(t)
	for _, closed := range []string{"node", "parent", "client"} {
		synctest.Test(t, func(t *testing.T) {
			w, ctx := newWorld(t, 3), t.Context()
			parent := w.over(namespace.Conn(w.Node(1).Conn(), "a/"))
			c := w.over(namespace.Conn(parent.Conn(), "b/"))
			must.OK(t, w.Node(1).Client().Close()) // does not concern the other clients
			work := func(ctx context.Context) error { return idle(ctx, 0) }
			calls := []func() error{
				func() error { return w.group(c).Serve(ctx, "", 4, idle) },
				func() error { return concurrency.Lead(ctx, c, "lead", "", work) },
				func() error { return concurrency.Every(ctx, c, "job", time.Hour, work) },
				func() error { _, err := c.Watch(ctx, "key").Next(ctx); return err },
				func() (err error) {
					for _, err = range w.group(c).Watch(ctx) {
					}
					return err
				},
			}
			results := make(chan error, len(calls))
			for _, call := range calls {
				go func() { results <- call() }()
			}
			pass(time.Second)
			switch closed {
			case "node":
				w.Stop(1)
				w.ok(w.c.Get(ctx, "key")) // a list of leases is not linearizable, so the member must catch up first
				if leases := must.Get(w.c.Leases(ctx))(t).Leases; len(leases) > 0 {
					t.Errorf("the node has left the leases %v", leases)
				}
			case "parent":
				must.OK(t, parent.Close())
			case "client":
				must.OK(t, c.Close())
				w.ok(parent.Get(ctx, "key"))
			}
			for range calls {
				if err := testbed.Await(t, results); !errors.Is(err, client.ErrClosed) {
					t.Errorf("after Close of the %s, a call has returned %v", closed, err)
				}
			}
		})
	}
}
