package server

import (
	"context"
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
			n.lg.Warn("--replica has no effect, because this member has another role: remove the flag (docs/members.md#read-replicas)")
		}
		return nil
	}
	if n.cfg.LeaderPriority != 0 {
		n.lg.Warn("--leader-priority has no effect while this member is a read replica")
	}
	ctx, promoted := context.WithCancel(ctx)
	defer promoted()
	n.lag.Run(ctx, 2*n.cfg.electionTimeout(), func(ctx context.Context) error {
		if !n.IsReplica() {
			promoted()
		}
		return n.reads.Wait(ctx)
	})
	return nil
}
