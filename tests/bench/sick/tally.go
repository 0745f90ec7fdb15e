package main

import (
	"context"
	"sync"
	"time"
)

// slowCall is the duration above which a call is bad.
const slowCall = 100 * time.Millisecond

// window is the measured time.
type window struct{ begin, end time.Time }

func (w window) contains(t time.Time) bool { return !t.Before(w.begin) && t.Before(w.end) }
func (w window) seconds() float64          { return w.end.Sub(w.begin).Seconds() }

// tally counts the calls that start in a window. It is safe for concurrent use.
type tally struct {
	window window

	mu                  sync.Mutex
	calls, bad, failed  float64
	lastBad, lastFailed time.Duration // starts of calls, since the beginning of the window
}

// call runs f with the time limit of a call. Its duration counts from its planned start.
func (t *tally) call(ctx context.Context, start time.Time, f func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	err := f(ctx)
	took, at := time.Since(start), start.Sub(t.window.begin)
	if !t.window.contains(start) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls++
	if err != nil || took > slowCall {
		t.bad, t.lastBad = t.bad+1, max(t.lastBad, at)
	}
	if err != nil {
		t.failed, t.lastFailed = t.failed+1, max(t.lastFailed, at)
	}
}

func (t *tally) figures() figures {
	t.mu.Lock()
	defer t.mu.Unlock()
	return figures{
		lost:       t.window.seconds() * t.bad / max(t.calls, 1),
		lastBad:    t.lastBad.Seconds(),
		failed:     t.failed,
		lastFailed: t.lastFailed.Seconds(),
		rate:       (t.calls - t.failed) / t.window.seconds(),
	}
}
