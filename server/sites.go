package server

import (
	"context"
	"math"

	"github.com/coordd/coordd/server/internal/preference"
)

// IsReplica reports whether this member is a learner that serves clients.
func (n *Node) IsReplica() bool { return n.members.IsReplica() }

// probeLag finds out whether this member keeps up, for as long as it is a replica.
func (n *Node) probeLag(ctx context.Context) error {
	select {
	case <-n.members.Ready():
	case <-ctx.Done():
		return nil
	}
	if !n.IsReplica() { // and it never becomes one
		if n.cfg.Replica {
			n.lg.Warn("--replica has no effect, because this member has another role: remove the flag (docs/sites.md)")
		}
		return nil
	}
	if n.cfg.LeaderPriority != 0 {
		n.lg.Warn("--leader-priority has no effect while this member is a replica")
	}
	ctx, promoted := context.WithCancel(ctx)
	defer promoted()
	n.lag.Run(ctx, 2*n.cfg.electionTimeout(), func(ctx context.Context) error {
		if !n.IsReplica() {
			promoted()
		}
		return n.reads.wait(ctx)
	})
	return nil
}

// newPreference returns the part that moves the leadership to preferred voters. n.transport must be set.
func (n *Node) newPreference() *preference.Preference {
	return preference.New(preference.Options{
		ID: n.id, Priority: int64(n.cfg.LeaderPriority), ElectionTimeout: n.cfg.electionTimeout(), Peers: n.transport, Logger: n.lg,
		Voters:     func() []uint64 { return n.data.Members().ConfState().GetVoters() },
		Leader:     n.Leader,
		Commit:     func() uint64 { return n.raft.Status().Commit },
		MoveLeader: func(ctx context.Context, to uint64) error { return n.MoveLeader(ctx, to) }, // n.handover is set later
	})
}

// rank returns the priority of a voter, or the lowest number if it is in trouble.
func (n *Node) rank(id uint64) int64 {
	if _, diverged := n.data.Alarms().Diverged(id); diverged {
		return math.MinInt64
	}
	return n.preference.Rank(id)
}

// fitToLead reports whether this member knows no reason why it should not lead.
func (n *Node) fitToLead() bool {
	return n.Health().Ready() && n.space.Reserve.Shortage() == "" && n.members.QuorumConnected()
}
