package server

import (
	"math"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/internal/cluster/admission"
	"github.com/coordd/coordd/server/internal/cluster/grayfailure"
	"github.com/coordd/coordd/server/internal/cluster/leadership"
	"github.com/coordd/coordd/server/internal/request/readindex"
	"github.com/coordd/coordd/server/lessor"
	"github.com/coordd/coordd/server/membership"
)

// newGrayFailureDetector returns the part that lets the fittest voter lead.
func (n *Node) newGrayFailureDetector(peers Transport, failover *admission.Failover) *grayfailure.Detector {
	detector := grayfailure.New(grayfailure.Options{
		ID:              n.id,
		Priority:        int64(n.cfg.LeaderPriority),
		KeepSlowLeader:  n.cfg.KeepSlowLeader,
		RefuseWhenSlow:  n.cfg.RefuseWhenSlow,
		Tick:            n.cfg.Tick,
		ElectionTimeout: n.cfg.electionTimeout(),
		Logger:          n.lg,
		Peers:           peers,
		Flushes:         n.cfg.flushes,
		State:           n.grayFailureState,
		Heard:           peers.Heard,
		Replace:         failover.ReportSilent,
		MoveLeader:      n.MoveLeader,
	})
	n.AddToReports(func(r *coorddpb.MemberReport) { r.Fitness = detector.Report() })
	return detector
}

// newHandover returns the part that transfers the leadership.
func (n *Node) newHandover(
	raftNode *raftnode.Node,
	leases *lessor.Lessor,
	reads *readindex.Indexer,
	members *membership.Membership,
	admitter *admission.Controller,
) *leadership.Handover {
	return &leadership.Handover{
		Raft:            raftNode,
		Tracker:         n.leadership,
		Leases:          leases,
		Confirm:         reads.Wait,
		Member:          members.Get,
		QuorumConnected: members.QuorumConnected,
		ConnectedTo:     admitter.Connected,
		Rank:            n.rank,
		ElectionTimeout: n.cfg.electionTimeout(),
		Ending:          n.ending,
		Logger:          n.lg,
	}
}

func (n *Node) grayFailureState() grayfailure.State {
	if !n.admitter.TakesPart() || n.admitter.QuarantineReason() != "" {
		return grayfailure.State{}
	}
	st := n.raft.Status()
	hanging, _ := n.disks.Hanging()
	return grayfailure.State{
		Voters:  n.data.Members().ConfState().GetVoters(),
		Leader:  st.Leader,
		Commit:  st.Commit,
		Applied: n.data.AppliedIndex(),
		Fit:     n.fitToLead(),
		Hangs:   hanging != "",
	}
}

// rank returns the priority of a voter, or the lowest number if it is in trouble.
func (n *Node) rank(id uint64) int64 {
	if _, diverged := n.data.Alarms().Diverged(id); diverged {
		return math.MinInt64
	}
	return n.grayFailures.Rank(id)
}

// fitToLead reports whether this member knows no reason why it should not lead.
func (n *Node) fitToLead() bool {
	return n.Health().Ready() && n.disks.Steady() && n.space.Reserve.Shortage() == "" && n.members.QuorumConnected()
}
