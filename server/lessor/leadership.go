package lessor

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
)

// leadership knows whether this member leads. What Raft says about this member proves nothing: it may
// be cut off, or its machine may have been suspended. Only a majority can confirm it.
type leadership struct {
	member Member
	clock  func() time.Duration
	sound  func() error // Options.Trusted; may be nil
	// valid is how long a confirmation is trusted. So a leader may acknowledge renewals for this long
	// after the election of the next one.
	valid time.Duration
	// lapse is the time after an election at which no earlier leader trusts its confirmation any more.
	// It is well above valid, because the clocks and election timeouts of members may differ.
	lapse time.Duration
	// overlap is the time, by clock, up to which an earlier leader may renew leases.
	overlap atomic.Int64
	last    atomic.Pointer[confirmation] // nil before the first
	// doubtful is the time, by clock, up to which no earlier confirmation is trusted.
	doubtful atomic.Int64
	// offered is the last term with an attempt to transfer leadership.
	offered atomic.Uint64
}

// confirmation records that a majority confirmed this member as the leader of a term. It is valid in
// that term only: entries that another leader committed in between may not be known here.
type confirmation struct {
	term  uint64
	begin time.Duration // when the majority was asked, by leadership.clock
}

// doubtFor is how long no earlier confirmation is trusted after an attempt to transfer leadership, in
// election timeouts. It covers an attempt that Raft begins in a later term than leadership.offered.
const doubtFor = 2

const (
	// maxValid bounds leadership.valid. So a leader with a long election timeout trusts a confirmation
	// no longer than a successor with a short one expects.
	maxValid = 100 * time.Millisecond
	// maxOverlap bounds the time for which revokes wait. Only releases without quick elections trust a
	// confirmation for longer than maxValid.
	maxOverlap = 5 * maxValid / 2
)

// NoteLeader must be called after each change of the leader or term, before this member appends
// entries in that term. A leader that has transferred the leadership trusts no confirmation, so only
// the overlap with its own predecessor remains.
func (l *Lessor) NoteLeader() {
	if st := l.o.Member.Status(); st.Leader != 0 && !st.Transferred {
		l.leading.overlap.Store(int64(l.leading.clock() + min(l.leading.lapse, maxOverlap)))
	}
}

// Deferred implements [raftnode.Config.Defer]. Revokes wait while an earlier leader may renew leases.
// No lease expires in that time, since each is extended.
func (l *Lessor) Deferred() func(*raftpb.Entry) bool {
	overlap := l.leading.overlap.Load()
	if overlap == 0 {
		return nil
	}
	if l.leading.clock() > time.Duration(overlap) {
		l.leading.overlap.CompareAndSwap(overlap, 0) // later calls need not read the clock
		return nil
	}
	return func(e *raftpb.Entry) bool {
		_, revokes := apply.Revokes(e)
		return revokes
	}
}

// ExpectSuccessor must be called before each attempt to transfer leadership. The successor does not
// defer revokes, so this member asks the majority each time for the rest of its term. Even after
// Raft has given up the attempt, the successor obeys a request to campaign that arrives late.
func (l *Lessor) ExpectSuccessor() {
	l.leading.offered.Store(l.o.Member.Status().Term)
	l.leading.doubtful.Store(int64(l.leading.clock() + doubtFor*l.o.ElectionTimeout))
}

// confirm returns nil if a majority was asked for a confirmation at most l.valid ago, and gave it. If
// this member does not lead, it returns errs.ErrNotPrimaryLessor.
func (l *leadership) confirm(ctx context.Context) error {
	st := l.member.Status()
	if st.Leader != st.ID {
		return errs.ErrNotPrimaryLessor
	}
	if l.sound != nil {
		if err := l.sound(); err != nil {
			return err
		}
	}
	begin := l.clock()
	trusts := begin >= time.Duration(l.doubtful.Load()) && st.Term > l.offered.Load()
	if c := l.last.Load(); c != nil && trusts && c.term == st.Term && begin-c.begin <= l.valid {
		return nil
	}
	return l.ask(ctx)
}

// ask is like confirm, but the majority confirms this member after the call.
func (l *leadership) ask(ctx context.Context) error {
	st, begin := l.member.Status(), l.clock()
	if st.Leader != st.ID {
		return errs.ErrNotPrimaryLessor
	}
	if _, err := l.member.ReadIndex(ctx); err != nil {
		return err
	}
	if now := l.member.Status(); now.Leader != now.ID || now.Term != st.Term {
		return errs.ErrNotPrimaryLessor
	}
	l.last.Store(&confirmation{term: st.Term, begin: begin})
	return nil
}
