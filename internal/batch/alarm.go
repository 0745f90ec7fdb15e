package batch

import "time"

// alarmStep is the shortest wait of an Alarm. It limits how often its owner looks at all calls.
const alarmStep = time.Millisecond

// Alarm is one timer for the deadlines of all calls of a stream. Nearly all calls end in time, so a timer for each
// would be set and stopped in vain. The lock of the stream guards it.
type Alarm struct {
	// Ring is called in a goroutine of its own, sometimes without a reason. It must call Stop, and then By for each
	// deadline that has not passed.
	Ring func()

	timer *time.Timer
	at    time.Time // zero unless the timer is set
}

// By makes the alarm ring at t, unless it rings earlier. The zero time is no deadline.
func (a *Alarm) By(t time.Time) {
	if t.IsZero() || !a.at.IsZero() && !t.Before(a.at) {
		return
	}
	a.at = t
	if wait := max(time.Until(t), alarmStep); a.timer == nil {
		a.timer = time.AfterFunc(wait, a.Ring)
	} else {
		a.timer.Reset(wait)
	}
}

// Stop forgets all deadlines.
func (a *Alarm) Stop() {
	if a.at = (time.Time{}); a.timer != nil {
		a.timer.Stop()
	}
}
