package server

import (
	"context"
	"errors"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/lessor"
	"github.com/coordd/coordd/server/membership"
)

// errTransferTooLong is the error of MoveLeader if its context ends before the transfer.
var errTransferTooLong = errors.New("etcdserver: request timed out, leader transfer took too long")

// closeLag is the number of committed entries that a voter may lack, and still succeed the leader because of its rank.
const closeLag = 64

// transferRaft is the part of Raft that a handover uses.
type transferRaft interface {
	Status() raftnode.Status
	Progress(ctx context.Context) (raft.Status, error)
	TransferLeader(to uint64) error
}

// handover transfers the leadership from this member to another voter.
type handover struct {
	raft            transferRaft
	reads           *readIndexer
	leadership      *leadership
	members         *membership.Membership
	leases          *lessor.Lessor
	connectedTo     func(id uint64) bool
	rank            func(id uint64) int64 // of a voter as the next leader
	electionTimeout time.Duration
	ending          <-chan struct{} // closed when the member begins to end
	lg              *zap.Logger
}

// MoveLeader transfers the leadership to the voter target, and returns when target is the leader.
// It returns errs.ErrNotLeader if this member is not the leader.
func (h *handover) MoveLeader(ctx context.Context, target uint64) error {
	st := h.raft.Status()
	if st.Leader != st.ID {
		return errs.ErrNotLeader
	}
	if target == st.ID {
		return nil
	}
	if m := h.members.Get(target); m == nil || m.IsLearner {
		return errs.ErrBadLeaderTransferee
	}
	h.settle(ctx)
	for {
		changed := h.leadership.changed()
		if h.raft.Status().Leader == target {
			return nil
		}
		h.leases.ExpectSuccessor()
		if err := h.raft.TransferLeader(target); err != nil {
			return errs.ErrStopped
		}
		again := time.NewTimer(h.electionTimeout) // Raft gives up a transfer after this time
		select {
		case <-changed:
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return errTransferTooLong
		case <-h.ending:
			again.Stop()
			return errs.ErrStopped
		}
		again.Stop()
		if leader := h.raft.Status().Leader; leader != 0 && leader != st.ID && leader != target {
			return errs.ErrLeaderChanged
		}
	}
}

// settle writes the remaining time of leases to the log, for at most half an election timeout. It
// leaves half of the caller's time for the transfer.
func (h *handover) settle(ctx context.Context) {
	limit := h.electionTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	ctx, cancel := context.WithTimeout(ctx, limit/2)
	defer cancel()
	h.leases.Settle(ctx)
}

// retire transfers the leadership to the best other voter, if there is one and this member
// is the leader. It waits for at most one election timeout.
func (h *handover) retire() {
	if st := h.raft.Status(); st.Leader != st.ID {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), h.electionTimeout)
	defer cancel()
	if to := h.successor(ctx); to != 0 {
		if err := h.MoveLeader(ctx, to); err != nil {
			h.lg.Info("leadership transfer failed", zap.Stringer("to", member.ID(to)), zap.Error(err))
		}
	}
}

// saveTTLs writes the remaining time of keys with a TTL to the log, if this member is still the leader at its end. It
// waits for at most one election timeout.
func (h *handover) saveTTLs() {
	ctx, cancel := context.WithTimeout(context.Background(), h.electionTimeout)
	defer cancel()
	h.leases.SettleImplicit(ctx)
}

// depose makes another voter the leader if the member id is the leader. It waits for at most one election
// timeout.
func (h *handover) depose(ctx context.Context, id uint64) {
	st := h.raft.Status()
	switch {
	case id != st.Leader:
		return
	case id == st.ID:
		h.retire()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.electionTimeout)
	defer cancel()
	changed := h.leadership.changed()
	if err := h.raft.TransferLeader(st.ID); err != nil {
		return
	}
	select {
	case <-changed:
	case <-ctx.Done():
	case <-h.ending:
	}
}

// successor returns the voter whose log is closest to that of this leader, or 0 if none is active. Among those that
// have almost all entries, the rank comes first.
// A new leader may not have heard from the others yet. Then successor waits for a round of
// heartbeats.
func (h *handover) successor(ctx context.Context) uint64 {
	if id := h.awaitBest(ctx); id != 0 || !h.members.QuorumConnected() {
		return id
	}
	if err := h.reads.wait(ctx); err != nil {
		return 0
	}
	return h.awaitBest(ctx)
}

// awaitBest waits for a fifth of an election timeout at most until the choice of a successor is final. Raft forgets who
// is active once in each election timeout, and a lower rank may answer first.
func (h *handover) awaitBest(ctx context.Context) uint64 {
	id, rank, final := h.closestVoter(ctx)
	for tries := 20; !final && tries > 0 && backoff.Sleep(ctx, h.electionTimeout/100) == nil; tries-- {
		next, nextRank, sure := h.closestVoter(ctx)
		if final = sure; next != 0 && (final || nextRank >= rank) {
			id, rank = next, nextRank
		}
	}
	return id
}

func (h *handover) closestVoter(ctx context.Context) (id uint64, rank int64, final bool) {
	st, err := h.raft.Progress(ctx)
	if err != nil {
		return 0, math.MinInt64, true
	}
	return chooseSuccessor(st, h.connectedTo, h.rank)
}

// chooseSuccessor returns the best active voter, or 0, and its rank, which is the lowest one if it lags. final is false
// if a connected voter that is not active might have a higher rank.
func chooseSuccessor(st raft.Status, connected func(id uint64) bool, rankOf func(id uint64) int64) (id uint64, _ int64, final bool) {
	best, highest, silent := uint64(0), int64(math.MinInt64), int64(math.MinInt64)
	for other, p := range st.Progress {
		if other == st.ID || p.IsLearner || !connected(other) || p.State == tracker.StateSnapshot {
			continue
		}
		rank := rankOf(other)
		if !p.RecentActive {
			silent = max(silent, rank)
			continue
		}
		if p.Match+closeLag < st.GetCommit() {
			rank = math.MinInt64
		}
		if rank > highest || rank == highest && p.Match >= best {
			id, best, highest = other, p.Match, rank
		}
	}
	return id, highest, silent <= highest
}
