// Package leader tracks which member leads the cluster, and transfers leadership to another voter.
//
// This package is not a supported API: programs should use client or embed.
//
// A [Tracker] lets the parts of a member wait for a change of the leader. A [Handover] causes such a change, which
// spares the cluster an election timeout: on request, before the leader stops, and before it is removed. Package
// grayfailure decides when a running leader should be replaced.
//
// # Terms
//
// A leader retires when it chooses a successor and hands over to it. The rank of a voter expresses how much it is
// preferred as the successor. A voter is active if it has answered the leader in the current election timeout.
//
// # Invariants
//
//   - A chosen successor is a connected, active voter that is not receiving a snapshot. Its rank counts only if it has
//     almost all entries, because the leader accepts no writes while the successor catches up.
//   - MoveLeader first tries to write the remaining time of leases to the log, so that the handover extends none.
//   - Retire, Depose and SaveTTLs return after at most one election timeout, also if they have failed.
//
// # Goroutines and locks
//
// The package starts no goroutine. Raft's drive loop calls [Tracker.Set], and any goroutine may call the other methods.
// Nothing blocks while the mutex of the Tracker is held. A Handover has no state of its own.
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
