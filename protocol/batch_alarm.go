package protocol

import (
	"sync"
	"time"
)

// alarmStep is the shortest wait of a BatchAlarm. It limits how often it looks at all calls.
const alarmStep = time.Millisecond

// BatchCall is a call that may have a deadline. Its methods run under the lock of its stream.
type BatchCall interface {
	// Due returns the deadline, or the zero time if the call needs no alarm.
	Due() time.Time
	// Expire is called when the deadline has passed, perhaps more than once.
	Expire()
}

// BatchAlarm is one timer for the deadlines of all calls of a stream. Nearly all calls end in time, so a timer for each
// would be set and stopped in vain. The callers of its methods hold the lock of the stream.
type BatchAlarm[C BatchCall] struct {
	lock  sync.Locker
	calls map[uint64]C

	timer *time.Timer
	at    time.Time // zero unless the timer is set
}

// NewBatchAlarm returns the alarm for the open calls of a stream, whose lock guards the map.
func NewBatchAlarm[C BatchCall](lock sync.Locker, calls map[uint64]C) *BatchAlarm[C] {
	return &BatchAlarm[C]{lock: lock, calls: calls}
}

// Add lets a call of the map expire at its deadline.
func (a *BatchAlarm[C]) Add(c C) {
	t := c.Due()
	if t.IsZero() || !a.at.IsZero() && !t.Before(a.at) {
		return
	}
	a.at = t
	if wait := max(time.Until(t), alarmStep); a.timer == nil {
		a.timer = time.AfterFunc(wait, a.ring)
	} else {
		a.timer.Reset(wait)
	}
}

// Stop stops the timer at the end of the stream.
func (a *BatchAlarm[C]) Stop() {
	if a.at = (time.Time{}); a.timer != nil {
		a.timer.Stop()
	}
}

// ring expires the calls that are due, and sets the timer for the others.
func (a *BatchAlarm[C]) ring() {
	a.lock.Lock()
	defer a.lock.Unlock()
	a.Stop()
	now := time.Now()
	for _, c := range a.calls {
		if due := c.Due(); due.After(now) {
			a.Add(c)
		} else if !due.IsZero() {
			c.Expire()
		}
	}
}
