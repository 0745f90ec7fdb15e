package client

import (
	"context"
	"errors"
	"time"
)

const (
	// streamCheckDelay is the time by which the next event of a watch must be overdue for a check.
	streamCheckDelay = time.Second
	// lockCheckInterval is the longest time between checks of a member at which a lock is awaited.
	lockCheckInterval = 15 * time.Second
	// eventsPerCheck is the number of responses after which the endpoint of a busy watch is checked.
	// Events that keep coming may still be old.
	eventsPerCheck = 10
)

// Causes with which the pool moves work.
var (
	errSlow    = errors.New("client: endpoint is much slower than another one")
	errStuck   = errors.New("client: endpoint serves no linearizable reads")
	errSilent  = errors.New("client: endpoint does not respond")
	errRemoved = errors.New("client: endpoint was removed")
)

// moved reports whether the pool has ended a context.
func moved(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return cause == errSlow || cause == errStuck || cause == errSilent || cause == errRemoved
}

// wait is a call or a stream in flight at an endpoint. When it is overdue, the pool checks the
// endpoint. pool.mu guards the fields while the wait is in endpoint.waits.
type wait struct {
	moves  mobility
	stream bool                    // it moves without a budget, and when its endpoint is removed
	cancel context.CancelCauseFunc // ends the work, so that its owner repeats it; may be nil
	wake   chan bool               // gets false with a move, like batchCall.done; may be nil
	// cause is the reason for the move, or nil.
	cause   error
	vetting bool // wake gets true after a check

	// since is the time of the start, or of the last event.
	since time.Time
	// due is the time of the next check.
	due time.Time
	// longest is the longest time between checks, or 0 if the wait causes none.
	longest time.Duration
	// events counts the events since the last check.
	events int
	// index is the position of this wait in endpoint.waits.
	index int
}

// checkedLocked sets the next check after the endpoint was checked at a time. The intervals double
// while nothing arrives, so an idle client causes few checks.
func (w *wait) checkedLocked(at time.Time) {
	if w.vetting {
		w.signal(true)
	}
	interval := at.Sub(w.since)
	if w.stream {
		interval = max(interval, streamCheckDelay)
	}
	if next := at.Add(min(interval, w.longest)); next.After(w.due) {
		w.due = next
		w.events = 0
	}
}

func (w *wait) signal(v bool) {
	select {
	case w.wake <- v:
	default:
	}
}

// enter registers a wait at an endpoint. The caller must call leave.
func (p *pool) enter(e *endpoint, w *wait) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.index = len(e.waits)
	e.waits = append(e.waits, w)
	if w.due.IsZero() {
		w.due = w.since.Add(lateAfter(p.usual))
	}
	if e.removed {
		p.moveLocked(e, errRemoved)
	} else if w.longest > 0 {
		p.armLocked(e, w.due)
	}
}

// leave ends a wait. served means that it is a call which needed the leader, and has succeeded.
func (p *pool) leave(e *endpoint, w *wait, served bool) {
	took := time.Since(w.since)
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(e.waits) - 1
	last := e.waits[n]
	e.waits[w.index] = last
	last.index = w.index
	e.waits[n] = nil
	e.waits = e.waits[:n]
	if !served {
		return
	}
	if took < lateAfter(p.usual) {
		e.served = w.since
		if p.weary {
			p.refreshLocked()
		}
	}
	p.usual = nextUsual(p.usual, took)
}

// track registers a stream, like enter. longest is wait.longest.
func (p *pool) track(e *endpoint, moves mobility, longest time.Duration, cancel context.CancelCauseFunc) *wait {
	now := time.Now()
	w := &wait{
		moves:   moves,
		stream:  true,
		cancel:  cancel,
		since:   now,
		due:     now.Add(min(streamCheckDelay, longest)),
		longest: longest,
	}
	p.enter(e, w)
	return w
}

// heard records an event of a stream. The next one is expected after the same interval.
func (p *pool) heard(e *endpoint, w *wait) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	w.since, w.due = now, now.Add(min(now.Sub(w.since)+streamCheckDelay, w.longest))
	if w.events++; w.events >= eventsPerCheck {
		w.due = e.checked.Add(streamCheckDelay)
	}
	p.armLocked(e, w.due)
}

// bind sets the function with which a move ends a call.
func (p *pool) bind(w *wait, cancel context.CancelCauseFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.cancel = cancel; w.cause != nil {
		cancel(w.cause)
	}
}

// moveLocked ends the work at an endpoint that may leave it for a cause.
func (p *pool) moveLocked(e *endpoint, cause error) {
	for _, w := range e.waits {
		switch {
		case w.cause != nil, !w.moves.leaves(cause, w.stream):
		case cause == errSlow && !w.stream && !p.budget.take():
		default:
			w.cause = cause
			w.signal(false)
			if w.cancel != nil {
				w.cancel(cause)
			}
		}
	}
}

// armLocked schedules a review of an endpoint, unless an earlier one is scheduled. All waits of an
// endpoint share one timer, which most calls do not touch.
func (p *pool) armLocked(e *endpoint, at time.Time) {
	if e.checking || !p.hasAlternativeLocked(e) || !e.armed.IsZero() && !at.Before(e.armed) {
		return
	}
	e.armed = at
	delay := max(time.Until(at), time.Until(e.checked.Add(e.rest)))
	if e.timer != nil {
		e.timer.Reset(delay)
		return
	}
	e.timer = time.AfterFunc(delay, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reviewLocked(e)
	})
}

// reviewLocked starts a check of an endpoint if one is due. Otherwise it schedules the next review.
func (p *pool) reviewLocked(e *endpoint) {
	e.armed = time.Time{}
	if e.checking || !p.hasAlternativeLocked(e) {
		return
	}
	var next time.Time
	if e.aside {
		next = e.probeAt
	}
	for _, w := range e.waits {
		if w.stream && !w.vetting && !e.served.IsZero() {
			w.checkedLocked(e.served) // a call is as good as a probe
		}
		if w.longest > 0 && w.cause == nil && (next.IsZero() || w.due.Before(next)) {
			next = w.due
		}
	}
	switch now := time.Now(); {
	case next.IsZero():
	case now.Before(next), now.Before(e.checked.Add(e.rest)):
		p.armLocked(e, next)
	default:
		waiting := len(e.waits) > 0
		e.checking = true
		p.wg.Go(func() { p.check(e, waiting) })
	}
}

// vet reports whether to send a call that cannot move to an endpoint. If nothing is known about the
// endpoint and the call has time, vet waits briefly for a check.
func (p *pool) vet(ctx context.Context, e *endpoint) bool {
	p.mu.Lock()
	unknown := e.served.IsZero() && e.checked.IsZero() && e.rankLocked() == 0
	p.mu.Unlock()
	if deadline, ok := ctx.Deadline(); !unknown || ok && time.Until(deadline) < checkTimeout {
		return true
	}
	now := time.Now()
	w := &wait{
		moves:   ifSlow,
		stream:  true,
		vetting: true,
		wake:    make(chan bool, 1),
		since:   now,
		due:     now,
		longest: maxLateAfter,
	}
	p.enter(e, w)
	defer p.leave(e, w, false)
	select {
	case good := <-w.wake:
		return good
	case <-time.After(connectWait):
	case <-ctx.Done():
	}
	return true
}
