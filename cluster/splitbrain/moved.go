package splitbrain

// This file keeps a moved member from voting with an outdated log. The package comment has the rule and its proof.

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/pkg/advice"
)

// logEnd is the position of the last entry of a log.
type logEnd struct{ term, index uint64 }

func endOf(p *coorddpb.LogPosition) logEnd { return logEnd{p.GetTerm(), p.GetIndex()} }

// before reports whether a log that ends at e is less up to date than one that ends at other, in Raft's sense.
func (e logEnd) before(other logEnd) bool {
	return e.term < other.term || e.term == other.term && e.index < other.index
}

// seat is what a member has learned about its right to vote, since its start or since it was last unseated.
type seat struct {
	listed listing                // the listing that has unseated the member, if any; it never changes
	held   atomic.Bool            // the member votes like any other
	missed atomic.Bool            // another member has not reached it at its stored peer URLs
	mark   atomic.Pointer[logEnd] // the lowest mark so far, or nil
}

// Probed records whether this process was reached at one of the peer URLs that a member has stored for it. After
// this member was unseated, only the URLs for which that happened count.
func (det *Detector) Probed(stored []string, reached bool) {
	s := det.seat.Load()
	if s.listed != (listing{}) && s.listed.address != checksum(stored) {
		return
	}
	if reached {
		s.held.Store(true)
	}
	if wasMissed := s.missed.Swap(!reached); wasMissed == reached {
		det.Wake()
	}
}

// Seated reports whether this member votes and campaigns like any other.
func (det *Detector) Seated() bool {
	s := det.seat.Load()
	if s.held.Load() {
		return true
	}
	mark, tip := s.mark.Load(), det.tip()
	return mark != nil && !logEnd{tip.Term, tip.Last}.before(*mark)
}

// Moved returns the reason and the next step if this member has moved, and keeps the others from electing a leader.
// Otherwise it returns "".
func (det *Detector) Moved() string {
	if reason := det.state.Load().reason; reason.kind == advice.VoterMoved {
		return reason.text
	}
	return ""
}

// outdated reports whether a member that is not seated must ignore a message, because its sender may lack entries
// that the member's original has acknowledged.
func (det *Detector) outdated(m *raftpb.Message) bool {
	mark := det.seat.Load().mark.Load()
	if mark == nil || m.GetTerm() < mark.term {
		return true
	}
	asksForVote := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote
	return asksForVote && logEnd{m.GetLogTerm(), m.GetIndex()}.before(*mark)
}

// updateSeat takes the mark from the answers of a round. It returns a problem if this member has moved, and keeps a
// quorum that runs from electing a leader.
func (det *Detector) updateSeat(f facts) problem {
	if det.Seated() {
		return problem{}
	}
	s := det.seat.Load()
	own, _ := f.sides()
	all := voters(own.representative().Info)
	mark, missing := own.mark(all)
	if old := s.mark.Load(); len(missing) == 0 && (old == nil || mark.before(*old)) {
		s.mark.Store(&mark)
	}
	if lowest := s.mark.Load(); lowest != nil && !det.Seated() && !endOf(det.o.Position()).before(*lowest) {
		s.held.Store(true)
	}
	silent := slices.DeleteFunc(missing, func(m *rpcpb.Member) bool { return own.has(speaksFor(m, f.self)) })
	isVoter := find(all, f.self.MemberId) != nil
	needed := isVoter && len(silent) > 0 && own.quorum(takesPart) && !own.has(hasLeader)
	if det.Seated() || !s.missed.Load() || !needed {
		return problem{}
	}
	return f.moved(f.storedURLs(own), silent)
}

// mark returns a position that is at least as up to date as each committed entry. If the answers prove none, it returns
// the other voters whose positions are missing. The view must begin with this member.
func (s clusterView) mark(voters []*rpcpb.Member) (mark logEnd, missing []*rpcpb.Member) {
	self := s[0].Info
	others := slices.DeleteFunc(slices.Clone(s), func(a answer) bool {
		return a.Info.MemberId == self.MemberId || a.Info.Report.GetPosition() == nil
	})
	if i := slices.IndexFunc(others, func(a answer) bool { return a.Confirmed && leads(a) }); i >= 0 {
		return endOf(others[i].Info.Report.Position), nil
	}
	for _, m := range voters {
		if m.ID != self.MemberId && !others.has(speaksFor(m, self)) {
			missing = append(missing, m)
		}
	}
	for _, a := range others {
		if end := endOf(a.Info.Report.Position); find(voters, a.Info.MemberId) != nil && mark.before(end) {
			mark = end
		}
	}
	return mark, missing
}

func leads(a answer) bool { return a.Info.Leader == a.Info.MemberId }

// speaksFor returns a function that reports whether an answer shows the log of a voter in the cluster of self. A wiped
// machine can have the voter's id, but has no origin.
func speaksFor(voter *rpcpb.Member, self *peerInfo) func(answer) bool {
	return func(a answer) bool {
		return a.Info.MemberId == voter.ID && takesPart(a) && (a.Info.Origin != 0 || self.Origin == 0)
	}
}

// moved describes a moved member that is not at the stored URLs, and waits for the silent voters.
func (f facts) moved(stored []string, silent []*rpcpb.Member) problem {
	var names []string
	for _, m := range silent {
		names = append(names, strings.TrimSpace(m.Name+" at "+strings.Join(m.PeerURLs, ",")))
	}
	reason := fmt.Sprintf("the others do not reach this member at its stored address %s, so it may be a clone or an old disk "+
		"that lacks acknowledged writes. It does not vote until a leader or all voters answer: start %s",
		strings.Join(stored, ","), strings.Join(names, " and "))
	return problemOf(advice.VoterMoved, reason, f.dir)
}
