package attempt

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/client"
)

// Track is [client.Client.Track] with a cause that also wraps closed.
func Track(ctx context.Context, c *client.Client, closed error) (_ context.Context, done func()) {
	drained, untrack := c.Track(context.Background())
	ctx, cancel := context.WithCancelCause(ctx)
	interrupt := func() { cancel(fmt.Errorf("%w: %w", closed, client.ErrClosed)) }
	if drained.Err() != nil {
		interrupt()
	}
	unbind := context.AfterFunc(drained, interrupt)
	return ctx, func() {
		unbind()
		cancel(nil)
		untrack()
	}
}

// Interrupted returns err, the result of a function that has just run with a context of Track. If the client
// has canceled that context, the result contains the cause. The caller cannot see it from its own context.
func Interrupted(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	switch {
	case !errors.Is(cause, client.ErrClosed) || errors.Is(err, cause):
		return err
	case err == nil || err == context.Canceled:
		return cause
	}
	return fmt.Errorf("%w: %w", cause, err)
}
