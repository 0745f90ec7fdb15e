package clock

import (
	"context"
	"sync/atomic"
	"time"
)

// Signal wakes any number of goroutines. The zero value is ready for use.
type Signal struct{ next atomic.Pointer[chan struct{}] }

// Next returns a channel that the next call of Send closes.
func (s *Signal) Next() <-chan struct{} {
	for {
		if c := s.next.Load(); c != nil {
			return *c
		}
		s.next.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// Send wakes those who wait. It never blocks, and costs almost nothing while nobody waits.
func (s *Signal) Send() {
	if c := s.next.Swap(nil); c != nil {
		close(*c)
	}
}

type originKey struct{}

// InStep returns a context whose ticks count from now on, so that the loops of a member wake the process together.
// Members must not share it: with simultaneous ticks, their votes would split more often.
func InStep(ctx context.Context) context.Context {
	return context.WithValue(ctx, originKey{}, time.Now())
}

// Ticks returns a function that sets a timer to the next multiple of the interval, and returns its channel.
func Ticks(ctx context.Context, interval time.Duration) func() <-chan time.Time {
	origin, ok := ctx.Value(originKey{}).(time.Time)
	if !ok {
		origin = time.Now()
	}
	timer := time.NewTimer(interval) // the runtime arms it only while a goroutine waits for it
	return func() <-chan time.Time {
		timer.Reset(interval - time.Since(origin)%max(interval, 1))
		return timer.C
	}
}

// Ticker returns a function that waits for the next round of a loop, and returns false when ctx ends. Rounds begin at
// the times of [Ticks].
//
// The loop rests, without a timer, if busy was false before and after the last round. It resumes at the first tick
// after the channel of changed is closed. So each event that gives the loop work must close that channel, and busy
// must hold while work remains. If changed is nil, the loop never rests.
func Ticker(ctx context.Context, interval time.Duration, changed func() <-chan struct{}, busy func() bool) func() bool {
	tick := Ticks(ctx, interval)
	var news <-chan struct{} // from before the last round; nil if the loop was busy then
	return func() bool {
		if news != nil && !busy() {
			await(ctx, news)
		}
		if await(ctx, tick()); changed != nil {
			if news = changed(); busy() {
				news = nil
			}
		}
		return ctx.Err() == nil
	}
}

func await[T any](ctx context.Context, c <-chan T) {
	select {
	case <-c:
	case <-ctx.Done():
	}
}
