package main

import (
	"context"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Each job leaves its result, also behind a job that fails.
func TestJobs(t *testing.T) {
	testenv.SkipLong(t)
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	q := recipe.NewJobQueue(c, "jobs")
	must.OK(t, q.Add(ctx, "bad"))
	must.OK(t, q.Add(ctx, "one"))
	must.OK(t, q.Add(ctx, "two"))
	working, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan error, 1)
	go func() { done <- q.Serve(working, policy, run) }()
	w := c.Watch(ctx, "results/", client.WithPrefix(), client.WithRev(1))
	for _, want := range []string{"results/one", "results/two"} {
		r, err := w.Next(ctx)
		must.OK(t, err)
		if got := string(r.Events[0].Kv.Key); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	stop()
	if err := <-done; err == nil {
		t.Error("Serve ended without a reason")
	}
}
