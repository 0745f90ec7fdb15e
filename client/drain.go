package client

import (
	"context"
	"fmt"
	"sync"
)

// tracked counts the work that Drain waits for.
type tracked struct {
	ctx  context.Context // ends with Drain or Close
	stop context.CancelFunc

	mu   sync.Mutex // guards the fields below
	open int
	idle chan struct{} // closed when open returns to 0; nil before the first work
}

// Track registers work that has something to release before the client closes, such as a lock. The
// returned context ends with ctx, or with the cause ErrClosed when Drain or Close is called. Call
// done after the release, because Drain waits for it. done may be called more than once.
//
// concurrency.Lead, concurrency.WithLock and the workers of recipe.JobQueue call Track themselves.
func (c *Client) Track(ctx context.Context) (_ context.Context, done func()) {
	t := &c.tracked
	ctx, cancel := context.WithCancelCause(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		cancel(ErrClosed)
		return ctx, func() {}
	}
	release := func() {}
	if c.parent != nil {
		ctx, release = c.parent.Track(ctx)
	}
	if t.open++; t.open == 1 {
		t.idle = make(chan struct{})
	}
	unbind := context.AfterFunc(t.ctx, func() { cancel(ErrClosed) })
	return ctx, sync.OnceFunc(func() {
		unbind()
		cancel(nil)
		release()
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.open--; t.open == 0 {
			close(t.idle)
		}
	})
}

// Drain prepares an orderly Close. It cancels all calls of concurrency.Lead and concurrency.WithLock
// with this client, and other work of [Client.Track], now and in the future. Then it waits until they
// have returned, and so have released their locks. All other calls keep working.
//
// If ctx ends first, Drain returns an error. A function that has not returned keeps its lock, because
// its work may still run. After Close, that lock expires with its lease. A function that calls Drain
// under its own lock waits for itself, until ctx ends.
func (c *Client) Drain(ctx context.Context) error {
	t := &c.tracked
	t.stop()
	t.mu.Lock()
	idle := t.idle
	t.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open == 0 {
		return nil
	}
	return fmt.Errorf("client: %d of the canceled calls, such as Lead or WithLock, did not return: %w",
		t.open, context.Cause(ctx))
}
