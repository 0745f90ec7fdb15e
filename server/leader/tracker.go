package leader

import (
	"sync"
	"time"
)

// Tracker records the current leader, and when this member last lost one.
type Tracker struct {
	mu     sync.Mutex // guards the fields below
	leader uint64     // 0 if there is none
	term   uint64
	lostAt time.Time     // when a leader was last lost
	change chan struct{} // closed at the next change
}

// NewTracker returns a Tracker that knows no leader.
func NewTracker() *Tracker { return &Tracker{change: make(chan struct{})} }

// Set records a leader and a term. The drive loop calls it after every change.
func (l *Tracker) Set(leader, term uint64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leader == l.leader && term == l.term {
		return
	}
	if l.leader != 0 {
		l.lostAt = now
	}
	l.leader = leader
	l.term = term
	close(l.change)
	l.change = make(chan struct{})
}

// Changed returns a channel that is closed at the next change.
func (l *Tracker) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.change
}

// LostSince reports whether a leader was lost at or after t.
func (l *Tracker) LostSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.lostAt.IsZero() && !l.lostAt.Before(t)
}
