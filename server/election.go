package server

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/member"
)

// runRaft waits until this member may take part in the cluster, and then runs the drive loop of
// Raft. Its error ends the member.
func (n *Node) runRaft(ctx context.Context) error {
	select {
	case <-n.keeper.Admitted():
	case <-ctx.Done(): // Run returns at once, and ends the calls that wait for it
	}
	return n.raft.Run(ctx)
}

// takesPart reports whether this member may take part in the cluster.
func (n *Node) takesPart() bool {
	v, _ := n.keeper.Verdict()
	return v < standing.Wait
}

// firstElection starts an early election after the start. When all members start together, there
// can be no leader. Nevertheless each member would wait for one to two election timeouts.
//
// A member asks for votes when it is connected to a majority and has not heard from a leader for
// some heartbeats. To avoid a split vote, the members take turns in the order of their ids, two
// heartbeats each. An existing leader is not disturbed: it would have sent a heartbeat on the new
// connection, and PreVote does not raise the term.
func (n *Node) firstElection(ctx context.Context) error {
	turn := slices.Index(n.data.Members().ConfState().GetVoters(), n.id)
	if !n.cfg.InitialTickAdvance || !n.cfg.PreVote || turn < 0 {
		return nil
	}
	select {
	case <-n.keeper.Admitted():
	case <-ctx.Done():
		return nil
	}
	tick := time.NewTicker(n.cfg.Tick)
	defer tick.Stop()
	connected := 0 // number of successive ticks with a connected majority
	for range 2 * n.cfg.ElectionTicks {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if n.Leader() != 0 {
			return nil
		}
		if !n.members.QuorumConnected() {
			connected = 0
			continue
		}
		if connected++; connected > 2*turn+1 {
			n.lg.Info("starting an election: no message of a leader since the start", zap.Stringer("local-member-id", member.ID(n.id)))
			_ = n.raft.Campaign() // fails only if Raft has stopped
			return nil
		}
	}
	return nil
}
