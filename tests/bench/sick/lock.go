package main

import (
	"context"
	"slices"
	"sync"
	"time"
)

const holdTime = 20 * time.Millisecond

// contest is a lock that several clients acquire in turn.
//
// A hold counts only if the cluster confirms afterwards that the holder's key still exists. So two
// holds never overlap with a correct server, even if a lease ends or an answer is late.
type contest struct {
	name string

	mu    sync.Mutex
	holds []window
}

// contend acquires the lock again and again until ctx ends, with a new session after each error.
func (c *contest) contend(ctx context.Context, client conn) {
	for sleep(ctx, retryPause) {
		s, err := client.openSession(ctx, c.name)
		if err != nil {
			continue
		}
		for c.holdOnce(ctx, s) {
		}
		_ = s.Close() // after an error, the lease expires
	}
}

// holdOnce acquires, holds and releases the lock, and reports whether all of that succeeded.
func (c *contest) holdOnce(ctx context.Context, s session) bool {
	if s.Lock(ctx) != nil {
		return false
	}
	hold := window{begin: time.Now()}
	sleep(ctx, holdTime)
	hold.end = time.Now()
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	if !s.owns(ctx) {
		return false
	}
	c.mu.Lock()
	c.holds = append(c.holds, hold)
	c.mu.Unlock()
	return s.Unlock(ctx) == nil
}

// figures returns the longest time in w without a holder, and the number of holds that began
// during another one.
func (c *contest) figures(w window) figures {
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.SortFunc(c.holds, func(a, b window) int { return a.begin.Compare(b.begin) })
	position := func(t time.Time) float64 { return min(max(t.Sub(w.begin).Seconds(), 0), w.seconds()) }
	var pause, overlaps float64
	var released time.Time
	for _, h := range c.holds {
		if h.begin.Before(released) {
			overlaps++
		}
		pause = max(pause, position(h.begin)-position(released))
		if h.end.After(released) {
			released = h.end
		}
	}
	return figures{lockPause: max(pause, w.seconds()-position(released)), twoHolders: overlaps}
}
