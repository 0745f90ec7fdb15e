package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// raiseFirstTerm repeats this member's first election in a higher term, see Config.FirstTerm. To raft, it looks as if
// another member had answered in that term.
//
// Only a candidate raises its term. If each founder started with the term of its own clock, one that starts late would
// depose the leader.
func (n *Node) raiseFirstTerm() {
	if n.cfg.FirstTerm == nil || n.loop.pastFirstTerm {
		return
	}
	if last, _ := n.mem.LastIndex(); last > FoundingIndex { // never fails
		n.loop.pastFirstTerm = true
		return
	}
	now := n.rn.BasicStatus()
	if now.RaftState != raft.StateCandidate {
		return
	}
	n.loop.pastFirstTerm = true
	if term := n.cfg.FirstTerm(); term > now.GetTerm() {
		// raft accepts a response from each voter.
		_ = n.rn.Step(&raftpb.Message{
			Type: raftpb.MsgHeartbeatResp.Enum(),
			From: new(n.cfg.ID),
			To:   new(n.cfg.ID),
			Term: &term,
		})
		n.campaign()
	}
}
