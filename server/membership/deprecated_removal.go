package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
)

// Removal finds out whether this member was removed from its cluster. Usually it applies its own
// removal. But the leader stops sending to a removed member, so the member may never learn that its
// removal was committed, or it may have been down. Then it asks the others.
//
// Deprecated: A server.Node makes this decision itself, with more evidence.
type Removal struct {
	*Membership
	ClusterID uint64
	DataDir   string
	Informant Informants
	Leader    func() uint64
	// Applied is closed when this member has applied its own removal.
	Applied         <-chan struct{}
	ElectionTimeout time.Duration
}

// farewell is how often a member that has applied its removal asks the others whether they know.
const farewell = 20

// Wait returns an error when this member was removed from the cluster. It returns nil when ctx ends.
func (r *Removal) Wait(ctx context.Context) error {
	tick := time.NewTicker(r.ElectionTimeout)
	defer tick.Stop()
	for {
		select {
		case <-r.Applied:
			r.leave(ctx)
			return r.err()
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if !r.hasLeader() && r.ask(ctx) {
			return r.err()
		}
	}
}

// leave waits until another member confirms the removal, and gives up after farewell questions. A
// leader that was removed may be the only one that knows of it. If it stopped at once, the others could
// lack its vote to elect a leader.
func (r *Removal) leave(ctx context.Context) {
	for range farewell {
		if r.ask(ctx) || ctx.Err() != nil {
			return
		}
		backoff.Sleep(ctx, r.ElectionTimeout)
	}
}

// hasLeader reports whether this member is connected to the leader. A learner that was removed does
// not forget its leader, but the leader closes the connections.
func (r *Removal) hasLeader() bool {
	leader := r.Leader()
	return leader == r.ID || leader != 0 && !r.Peers.ActiveSince(leader).IsZero()
}

// ask reports whether another member with a leader confirms that this one was removed. A member that
// belongs to the cluster is in each confirmed list, since it was added before it has started.
func (r *Removal) ask(ctx context.Context) bool {
	for _, m := range r.State().Members() {
		if uint64(m.ID) == r.ID {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, r.ElectionTimeout)
		info, err := r.Informant.Info(limited, uint64(m.ID), &peerpb.InfoRequest{Confirmed: true})
		cancel()
		if err == nil && info.ClusterId == r.ClusterID && info.MemberId == uint64(m.ID) && !lists(info.Members, r.ID) {
			return true
		}
	}
	return false
}

// err returns the error with which a removed member stops.
func (r *Removal) err() error {
	return fmt.Errorf("the member has been permanently removed from the cluster: member %v, cluster %v; "+
		"to use this server again, move %s away and add a new member (coordd member add)", member.ID(r.ID), member.ID(r.ClusterID), r.DataDir)
}
