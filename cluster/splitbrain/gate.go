package splitbrain

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
)

// This file keeps Raft from acting against a decision, or before one.

// leadership is a leader in one term.
type leadership struct{ member, term uint64 }

// Floor returns the index that the log must have reached before this member campaigns.
func (det *Detector) Floor() uint64 {
	s := det.state.Load()
	if s.verdict >= Wait || !det.Seated() {
		return math.MaxUint64
	}
	return s.floor
}

// Admit returns an error if this member must refuse the calls of another one. So the caller does not count it as
// connected, and logs the reason.
func (det *Detector) Admit(from uint64) error {
	switch s := det.state.Load(); {
	case s.verdict == Quarantine:
		return errors.New("the member stands aside; its log has the reason")
	case s.forked[from]:
		return errors.New("the two members have committed different entries")
	}
	return nil
}

// Mute returns an error if this member must not open streams to the others. The stream of a copy would make them believe
// that its original runs.
func (det *Detector) Mute() error {
	if det.Original() != "" {
		return errCopy
	}
	return nil
}

var errCopy = errors.New("this member is a copy, and stands aside")

// Filter removes the received messages that Raft must not see. term returns the current term.
//
// Raft assumes that each leader has all committed entries, and does not check that. It would acknowledge the
// entries of a fork, or replace the only copy of writes by a snapshot.
func (det *Detector) Filter(msgs []*raftpb.Message, term func() uint64) []*raftpb.Message {
	s := det.state.Load()
	if s.verdict >= Wait {
		return nil
	}
	for _, m := range msgs {
		det.noteListing(m)
	}
	if !det.Seated() {
		msgs = slices.DeleteFunc(msgs, det.outdated)
	}
	return slices.DeleteFunc(msgs, func(m *raftpb.Message) bool {
		if last := det.refuted.Load(); s.forked[m.GetFrom()] || last != nil && *last == (leadership{m.GetFrom(), m.GetTerm()}) {
			return true
		}
		if !det.trusts(m) && m.GetTerm() >= term() {
			return true
		}
		if !det.contradicts(m) || m.GetTerm() < term() { // a deposed leader may have other entries
			return false
		}
		det.refuted.Store(&leadership{m.GetFrom(), m.GetTerm()})
		det.o.Logger.Error("the leader lacks entries that this member has committed, so this member does not follow it; "+
			"another member may have returned from an old copy of its disk; keep the data directory, which may have the only copy of some writes",
			zap.Stringer("leader", member.ID(m.GetFrom())), zap.Uint64("term", m.GetTerm()), zap.String("data-dir", det.o.DataDir))
		det.Wake()
		return true
	})
}

// trusts returns false for the messages of a leader if this member is its own only voter, until verifyLeader has
// compared both histories. Such a member may be an old copy that has elected itself in a term that had another leader.
// Indexes and terms do not show such a fork.
func (det *Detector) trusts(m *raftpb.Message) bool {
	if t := m.GetType(); t != raftpb.MsgApp && t != raftpb.MsgHeartbeat && t != raftpb.MsgSnap {
		return true
	}
	if det.follows(m) {
		return true
	}
	self, leader := det.o.Self(), &leadership{m.GetFrom(), m.GetTerm()}
	if all := voters(self); len(all) == 1 && all[0].ID == self.MemberId {
		det.unverified.Store(leader)
		det.Wake()
		return false
	}
	det.trusted.Store(leader)
	return true
}

// follows reports whether a message comes from the leader that this member has last accepted, in the same term.
func (det *Detector) follows(m *raftpb.Message) bool {
	last := det.trusted.Load()
	return last != nil && *last == leadership{m.GetFrom(), m.GetTerm()}
}

// verifyLeader compares the history of an unverified leader with ours.
func (det *Detector) verifyLeader(ctx context.Context) {
	if leader := det.unverified.Swap(nil); leader != nil && det.Vouch(ctx, leader.member) == nil {
		det.trusted.Store(leader)
	}
}

// contradicts reports whether a message shows that the log of its sender lacks committed entries.
func (det *Detector) contradicts(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgSnap:
		meta := m.GetSnapshot().GetMetadata()
		return det.refutes(meta.GetIndex(), meta.GetTerm())
	case raftpb.MsgApp:
		index, term := m.GetIndex(), m.GetLogTerm()
		if det.refutes(index, term) {
			return true
		}
		// It is enough to check the entries at which a term begins or ends.
		for _, e := range m.GetEntries() {
			if e.GetTerm() != term && (det.refutes(index, term) || det.refutes(e.GetIndex(), e.GetTerm())) {
				return true
			}
			index, term = e.GetIndex(), e.GetTerm()
		}
		return det.refutes(index, term)
	}
	return false
}

// Vouch returns nil if the data file of the leader may replace that of this member. The position of the file does not
// show whether it contains the committed entries of this member, so Vouch compares both histories.
func (det *Detector) Vouch(ctx context.Context, leader uint64) error {
	if v, reason := det.Verdict(); v >= Wait {
		return errors.New("this member takes no part in the cluster: " + reason)
	}
	self := det.Info()
	// A member that has committed no entry beyond index 1 has nothing to lose.
	if committed(self) <= 1 {
		return nil
	}
	if leader == 0 || leader == self.MemberId {
		return errors.New("this member does not follow the sender of the data file")
	}
	c, err := det.askOnce(ctx, Address{Member: leader}, &peerpb.InfoRequest{})
	if err != nil {
		return fmt.Errorf("cannot compare the committed entries with those of the leader: %w", err)
	}
	if term := forkOf(self, c); term != 0 {
		det.Wake()
		return fmt.Errorf("the leader has committed other entries than this member since term %d", term)
	}
	return nil
}
