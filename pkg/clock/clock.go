package clock

import (
	"sync/atomic"
	"time"
)

// minSuspend is the shortest suspend that counts. The two clocks of the system are read one after the
// other, so their difference is not exact.
const minSuspend = 20 * time.Millisecond

// Clock measures the time since it was made. It never goes back. Any goroutine may call its methods.
type Clock struct {
	start time.Time
	// suspended returns how long the machine was suspended since some fixed moment. It never returns too much.
	suspended func() time.Duration
	before    time.Duration // suspended, when the clock was made
	counted   atomic.Int64  // the part of suspended that Now adds, in nanoseconds
	checked   atomic.Int64  // when Coarse last called Now, in nanoseconds since start without suspends
}

// New returns a clock that begins at 0.
func New() *Clock { return newClock(suspended) }

func newClock(suspended func() time.Duration) *Clock {
	c := &Clock{start: time.Now(), suspended: suspended}
	for range 10 { // the goroutine may lose the processor between the two readings of one call
		c.before = max(c.before, suspended())
	}
	return c
}

// Time returns a time that is Now after the one at which the clock was made. Use it only with other
// results of Time.
func (c *Clock) Time() time.Time { return c.start.Add(c.Now()) }

// coarseness is the time for which Coarse does not ask the system for suspends.
const coarseness = 100 * time.Millisecond

// Coarse is like Now, but a suspend may count a tenth of a second late. It rarely calls the system, which
// takes longer than everything else that Now does.
func (c *Clock) Coarse() time.Duration {
	awake := time.Since(c.start)
	if awake-time.Duration(c.checked.Load()) < coarseness {
		return awake + time.Duration(c.counted.Load())
	}
	c.checked.Store(int64(awake))
	return c.Now()
}

// Now returns the time since the clock was made.
func (c *Clock) Now() time.Duration {
	for {
		counted := c.counted.Load()
		total := int64(c.suspended() - c.before)
		if total < counted+int64(minSuspend) {
			return time.Since(c.start) + time.Duration(counted)
		}
		c.counted.CompareAndSwap(counted, total)
	}
}
