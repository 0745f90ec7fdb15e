package pace

import (
	"context"
	"time"
)

// backgroundRest is the pause that a background job makes for the processor after each step. A step longer than minStep
// has mostly waited for the disk or for a processor itself.
const backgroundRest = 2 * minStep

type pauseKey struct{}

// urgent is the value of pauseKey for work that never pauses.
type urgent struct{}

// withPause returns a context for which [Yield] calls pause. If ctx has such a function already, or is urgent, it stays
// as it is: the outer caller knows who waits for the work.
func withPause(ctx context.Context, pause func(context.Context)) context.Context {
	if ctx.Value(pauseKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, pauseKey{}, pause)
}

// Urgent returns a context whose work never pauses, even if ctx comes from [Pacer.Background].
func Urgent(ctx context.Context) context.Context { return context.WithValue(ctx, pauseKey{}, urgent{}) }

// IsUrgent reports whether ctx comes from [Urgent]. Calls to other members pass that on.
func IsUrgent(ctx context.Context) bool { return ctx.Value(pauseKey{}) == urgent{} }

// Yield ends a step of the job in ctx, if there is one. It returns the cause if ctx has ended.
func Yield(ctx context.Context) error {
	if pause, ok := ctx.Value(pauseKey{}).(func(context.Context)); ok {
		pause(ctx)
	}
	return context.Cause(ctx)
}

// Background returns a context with a new background job, for one goroutine at a time. The job does not pause after a
// quarter of the time until the deadline of ctx.
func (p *Pacer) Background(ctx context.Context) context.Context {
	begin := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	// Unlike Pacer.Job, this records no step. Otherwise frequent sweeps that end within minStep would keep the usual
	// duration from being learned.
	j := &Job{
		pacer: p,
		begin: begin,
		seen:  p.delayed,
		rest:  backgroundRest,
	}
	deadline, limited := ctx.Deadline()
	return withPause(ctx, func(ctx context.Context) {
		if limited && time.Since(begin) > deadline.Sub(begin)/4 {
			p.Busy()
			return
		}
		_ = j.Yield(ctx) // the function Yield returns the cause
	})
}
