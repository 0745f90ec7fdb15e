package admission

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/member"
)

// runRaft waits until this member may take part in the cluster, and then runs the drive loop of
// Raft. Its error ends the member.
func (ac *Controller) runRaft(ctx context.Context) error {
	select {
	case <-ac.Detector.Admitted():
	case <-ctx.Done(): // Run returns at once, and ends the calls that wait for it
	}
	return ac.parts.Raft.Run(ctx)
}

// TakesPart reports whether this member may take part in the cluster.
func (ac *Controller) TakesPart() bool {
	v, _ := ac.Detector.Verdict()
	return v < splitbrain.Wait
}

// NoteLeader must be called for each new leader. One that hands over between two ticks would
// otherwise be missed, and the first election would disturb that of its successor.
func (ac *Controller) NoteLeader() { ac.hadLeader.Store(true) }

// firstElection starts an early election after the start. When all members start together, there
// can be no leader. Nevertheless each member would wait for one to two election timeouts.
//
// A member asks for votes when it is connected to a majority and has not heard from a leader for
// some heartbeats. To avoid a split vote, the members take turns in the order of their ids, two
// heartbeats each. An existing leader is not disturbed: it would have sent a heartbeat on the new
// connection, and PreVote does not raise the term.
func (ac *Controller) firstElection(ctx context.Context) error {
	turn := slices.Index(ac.o.Data.Members().ConfState().GetVoters(), ac.id)
	if !ac.o.InitialTickAdvance || !ac.o.PreVote || turn < 0 {
		return nil
	}
	select {
	case <-ac.Detector.Admitted():
	case <-ctx.Done():
		return nil
	}
	tick := time.NewTicker(ac.o.Tick)
	defer tick.Stop()
	connected := 0 // number of successive ticks with a connected majority
	for range 2 * ac.o.ElectionTicks {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if ac.hadLeader.Load() {
			return nil
		}
		if !ac.parts.Members.QuorumConnected() {
			connected = 0
			continue
		}
		if connected++; connected > 2*turn+1 {
			ac.o.Logger.Info("starting an election: no message from a leader since the start", zap.Stringer("local-member-id", member.ID(ac.id)))
			_ = ac.parts.Raft.Campaign() // fails only if Raft has stopped
			return nil
		}
	}
	return nil
}
