package leader

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/api/errs"
)

// errUnreachable is the error of Request for a voter that seems to be down.
var errUnreachable = errors.New("there is no connection to that member: check that it runs, or choose another voter")

// Request is MoveLeader for any member. A follower asks the leader with Raft's own message, which all releases obey.
// The leader then does not write the remaining time of leases, so its successor counts from their last checkpoint.
//
// Each attempt makes writes wait for up to an election timeout. So Request makes none while this member does not reach
// the target, and ctx should have a deadline.
func (h *Handover) Request(ctx context.Context, target uint64) error {
	// This member may not know the latest leader and members yet.
	if err := h.Confirm(ctx); err != nil {
		return err
	}
	for {
		if m := h.Member(target); m == nil || m.IsLearner {
			return errs.ErrBadLeaderTransferee
		}
		changed := h.Tracker.Changed()
		pause := h.ElectionTimeout
		failure := errTransferTooLong
		switch st := h.Raft.Status(); {
		case st.Leader == target:
			return nil
		case target != st.ID && !h.ConnectedTo(target):
			pause /= 10
			failure = errUnreachable
		case st.Leader == st.ID:
			return h.MoveLeader(ctx, target)
		case st.Leader != 0:
			// This member may lead by the time that Raft gets the request.
			h.Leases.ExpectSuccessor()
			if err := h.Raft.TransferLeader(target); err != nil {
				return errs.ErrStopped
			}
		}
		select {
		case <-changed:
		case <-time.After(pause):
		case <-ctx.Done():
			return failure
		case <-h.Ending:
			return errs.ErrStopped
		}
	}
}
