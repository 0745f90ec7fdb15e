package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server/membership"
)

// place is what a member knows about its place in the cluster.
type place struct {
	fresh  bool // at the start, the WAL had no entries and at most a vote
	origin origin
	part   chan struct{} // closed when this member may take part in the cluster, see membership.Joining
	gone   chan struct{} // closed when this member has applied its own removal
	claims chan claim    // a call of another cluster, see yield
}

// newPlace returns the place of n at its start. n.store and n.data must be set.
func newPlace(n *Node) *place {
	return &place{
		fresh: n.store.start.Fresh(), origin: newOrigin(n.data, n.store),
		part: make(chan struct{}), gone: make(chan struct{}), claims: make(chan claim, 1),
	}
}

// placeLoops prepares the first election, and returns the loops that take and keep the place of this member. The node
// runs each on a goroutine of its own, and stops at the first error.
func (n *Node) placeLoops() []func(context.Context) error {
	if n.cfg.InitialTickAdvance && !n.fresh && len(n.data.Members().Members()) > 1 {
		_ = n.raft.FastForward() // fails only if Raft has stopped
	}
	return []func(context.Context) error{n.runRaft, n.firstElection, n.yield, n.removal().Wait}
}

// runRaft waits until this member may take part in the cluster, and then runs the drive loop of
// Raft. Its error ends the member.
func (n *Node) runRaft(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	check := n.checkReturn
	if n.fresh {
		check = n.joining().Wait
	} else {
		n.returning().WarnIfAlone()
	}
	if err := check(ctx); err != nil {
		cancel()
		return errors.Join(err, n.raft.Run(ctx)) // Run returns at once, and ends the calls that wait for it
	}
	close(n.part)
	return n.raft.Run(ctx)
}

// joining returns the part that decides whether a member without data may take part.
func (n *Node) joining() *membership.Joining {
	return &membership.Joining{
		ID: n.id, OwnID: n.store.ownID, ClusterID: n.clusterID, Name: n.cfg.Name, DataDir: n.cfg.DataDir, Peers: n.transport,
		Members: n.data.Members().Members(), Callers: n.transport.Callers,
		ElectionTimeout: n.cfg.electionTimeout(), Pause: n.cfg.Tick, Logger: n.lg,
	}
}

// takesPart reports whether this member may take part in the cluster.
func (n *Node) takesPart() bool {
	select {
	case <-n.part:
		return true
	default:
		return false
	}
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
	case <-n.part:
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
