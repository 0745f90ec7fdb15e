package clock

// This file wakes a goroutine that waits for work.

import (
	"context"
	"time"
)

// Wake puts a value into c unless c is full, and never blocks. With a capacity of 1, the receiver wakes at least once
// after each call, and calls that come while it works are merged.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// SleepOrWake waits until d has passed, wake delivers a value or is closed, or ctx ends. It reports whether ctx is
// still active. If wake is nil, only d and ctx end the wait.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
