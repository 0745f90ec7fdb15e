package raftnode

import (
	"cmp"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// vacancy is the time after this member has forgotten a leader that seems to be gone. The package
// comment describes it. The zero value means that there is none.
type vacancy struct {
	// term is the term of the forgotten leader.
	term uint64
	// ticks is the number of ticks until the vacancy ends.
	ticks int
	// best is the best candidate that has asked for pre-votes. It may be this member.
	best candidate
}

// candidate is a member that asks for pre-votes, with the position of its last entry.
type candidate struct{ id, term, index uint64 }

// worse reports whether c has an older log than o, or the same log and a higher id.
func (c candidate) worse(o candidate) bool {
	return cmp.Or(cmp.Compare(c.term, o.term), cmp.Compare(c.index, o.index), cmp.Compare(o.id, c.id)) < 0
}

// ReportGone reports that the process of the member id seems to have ended. If that member is the
// leader, this member forgets it and grants pre-votes at once. The report may be wrong. It has no
// effect without Config.PreVote.
func (n *Node) ReportGone(id uint64) {
	_ = n.inbox.call(func() { // fails only after Run has returned
		if now := n.rn.BasicStatus(); n.cfg.PreVote && now.RaftState == raft.StateFollower && now.Lead == id && id != raft.None {
			_ = n.rn.ForgetLeader() // raft returns no error for this message
			n.loop.vacancy = vacancy{term: now.GetTerm(), ticks: max(1, n.cfg.ElectionTicks/2)}
		}
	})
}

// CampaignIfVacant asks for pre-votes if this member has forgotten its leader because of
// [Node.ReportGone], and no election has begun since. The caller repeats it at short intervals.
func (n *Node) CampaignIfVacant() {
	_ = n.inbox.call(func() { // fails only after Run has returned
		if n.vacant() {
			n.campaign()
		}
	})
}

// vacant reports whether a vacancy lasts. A leader or a new term ends it.
func (n *Node) vacant() bool {
	v := &n.loop.vacancy
	if v.ticks == 0 {
		return false
	}
	if now := n.rn.BasicStatus(); now.Lead != raft.None || now.GetTerm() != v.term {
		*v = vacancy{}
	}
	return v.ticks > 0
}

// outranked reports whether a received or outgoing message must be dropped, because it supports
// another candidate than the best one of the vacancy.
func (n *Node) outranked(m *raftpb.Message) bool {
	v := &n.loop.vacancy
	if !n.vacant() || m.GetTerm() != v.term+1 {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgPreVote:
		c := candidate{id: m.GetFrom(), term: m.GetLogTerm(), index: m.GetIndex()}
		if c.worse(v.best) {
			return true
		}
		v.best = c
	case raftpb.MsgPreVoteResp:
		return !m.GetReject() && v.best.id != n.cfg.ID
	}
	return false
}
