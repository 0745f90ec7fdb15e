package wait

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// WaitTime is a logical clock, a number that only grows. It wakes goroutines when the clock reaches
// the deadline that they wait for. Use [NewWaitTime] to create one. Any goroutine may call its
// methods.
type WaitTime struct {
	passed chan struct{} // always closed; returned for deadlines that have passed

	// last is the time of the clock. It is written under mu and also read without it.
	last atomic.Uint64

	mu      sync.Mutex
	pending []alarm // guarded by mu; one for each deadline above last, in ascending order
}

// alarm is the channel that all waiters for a deadline share.
type alarm struct {
	deadline uint64
	ch       chan struct{}
}

// NewWaitTime returns a clock with the time 0, so only the deadline 0 has passed.
func NewWaitTime() *WaitTime {
	t := &WaitTime{passed: make(chan struct{})}
	close(t.passed)
	return t
}

// Wait returns a channel that is closed when the clock reaches deadline. If deadline has passed
// already, Wait returns a closed channel and takes no lock.
//
// A caller that stops waiting need not cancel anything. The clock drops the channel when it reaches
// deadline.
func (t *WaitTime) Wait(deadline uint64) <-chan struct{} {
	if deadline <= t.last.Load() {
		return t.passed
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if deadline <= t.last.Load() {
		return t.passed
	}
	// Deadlines arrive mostly in ascending order, so Insert seldom has to move entries.
	i, found := slices.BinarySearchFunc(t.pending, deadline, func(a alarm, d uint64) int {
		return cmp.Compare(a.deadline, d)
	})
	if !found {
		t.pending = slices.Insert(t.pending, i, alarm{deadline, make(chan struct{})})
	}
	return t.pending[i].ch
}

// Trigger sets the clock to deadline and wakes all waiters for deadlines up to it. A deadline that
// has passed already changes nothing.
func (t *WaitTime) Trigger(deadline uint64) {
	t.mu.Lock()
	if deadline <= t.last.Load() {
		t.mu.Unlock()
		return
	}
	t.last.Store(deadline)
	n := 0
	for n < len(t.pending) && t.pending[n].deadline <= deadline {
		close(t.pending[n].ch)
		n++
	}
	t.pending = slices.Delete(t.pending, 0, n)
	t.mu.Unlock()
}

// Last returns the time of the clock: the highest deadline triggered so far, or 0.
func (t *WaitTime) Last() uint64 { return t.last.Load() }
