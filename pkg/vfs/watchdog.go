package vfs

// This file abandons an operation that makes no progress, such as a write to a network disk that hangs.

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// Watchdog cancels the context of an operation that makes no progress. It counts ticks of one second instead of reading
// the clock, so a process that was paused does not blame its disk. It is safe for concurrent use.
type Watchdog struct {
	// Ctx is the context for the operation.
	Ctx    context.Context
	cancel context.CancelCauseFunc
	cause  error
	timer  *time.Timer
	quiet  atomic.Int64 // nanoseconds since the last progress
}

// StartWatchdog returns a running watchdog. Each second, it calls expired with the time since the last progress. If the
// result is true, it cancels its context with cause. The caller must call [Watchdog.End].
func StartWatchdog(ctx context.Context, cause error, expired func(quiet time.Duration) bool) *Watchdog {
	w := &Watchdog{cause: cause}
	ctx, w.cancel = context.WithCancelCause(ctx)
	// Feed starts the timer, because the function must not run before w.timer is set.
	w.Ctx = ctx
	w.timer = time.AfterFunc(math.MaxInt64, func() {
		if expired(time.Duration(w.quiet.Add(int64(time.Second)))) {
			w.cancel(cause)
		} else if ctx.Err() == nil {
			w.timer.Reset(time.Second)
		}
	})
	w.Feed(0)
	return w
}

// Feed records progress, and allows extra time for the next step.
func (w *Watchdog) Feed(extra time.Duration) {
	w.quiet.Store(-int64(extra))
	w.timer.Reset(time.Second)
}

// Pause stops the count until the next Feed, for a wait that is no fault of the disk or store.
func (w *Watchdog) Pause() {
	w.quiet.Store(math.MinInt64) // a tick may be running
	w.timer.Stop()
}

// End stops the watchdog and returns err. If the watchdog has expired, its cause replaces a non-nil err.
func (w *Watchdog) End(err error) error {
	if w.Pause(); err != nil && context.Cause(w.Ctx) == w.cause {
		err = w.cause
	}
	w.cancel(nil)
	return err
}

// RunWatched calls f in a goroutine, and returns its result. If ctx ends first, RunWatched returns the cause and leaves
// f running, because a system call that waits for a disk cannot be interrupted. The goroutine occupies one of the slots
// until f returns, so their capacity limits the goroutines that can hang.
func RunWatched[T any](ctx context.Context, slots chan struct{}, f func() (T, error)) (none T, _ error) {
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = f()
		<-slots
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
