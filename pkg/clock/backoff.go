package clock

// This file waits between the retries of an operation that fails.

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff bounds the waits between attempts. The bound starts at Min and doubles with each attempt
// up to Max. Each wait is random between 0 and the bound ("full jitter"), so that clients that
// collided once do not collide again.
type Backoff struct {
	Min, Max time.Duration
}

// Wait waits after a failed attempt; the first attempt is 0. It returns the cause of ctx if ctx
// ends first.
func (p Backoff) Wait(ctx context.Context, attempt int) error {
	return Sleep(ctx, rand.N(p.bound(attempt))+1)
}

// bound returns the longest wait after an attempt.
func (p Backoff) bound(attempt int) time.Duration {
	d := max(p.Min, 1)
	for ; attempt > 0 && d < p.Max; attempt-- {
		d *= 2
	}
	return min(d, max(p.Max, 1))
}

// Sleep waits for d. It returns the cause of ctx if ctx ends first, or has ended already.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
