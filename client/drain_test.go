package client_test

import (
	"context"
	"errors"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestDrain(t *testing.T) {
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	_, earlier := c.Track(ctx)
	earlier()
	earlier() // has no effect
	work, done := c.Track(ctx)

	impatient, cancel := context.WithCancel(ctx)
	cancel()
	if err := c.Drain(impatient); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain with open work: %v", err)
	}
	<-work.Done()
	late, _ := c.Track(ctx)
	for _, cause := range []error{context.Cause(work), context.Cause(late)} {
		if !errors.Is(cause, client.ErrClosed) {
			t.Errorf("the cause is %v", cause)
		}
	}
	_, err := c.Put(ctx, "k", "v")
	must.OK(t, err)
	go done()
	must.OK(t, c.Drain(ctx))
}
