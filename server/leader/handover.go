package leader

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
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/raftnode"
)

// errTransferTooLong is the error of MoveLeader if its context ends before the transfer.
var errTransferTooLong = errors.New("etcdserver: request timed out, leader transfer took too long")

// closeLag is the number of committed entries that a voter may lack, and still succeed the leader because of its rank.
const closeLag = 64

// Raft is the part of [raftnode.Node] that a Handover uses.
type Raft interface {
	Status() raftnode.Status
	Progress(ctx context.Context) (raft.Status, error)
	TransferLeader(to uint64) error
}

// Leases is the part of lessor.Lessor that a Handover uses.
type Leases interface {
	Settle(ctx context.Context)
	SettleImplicit(ctx context.Context)
	ExpectSuccessor()
}

// Handover transfers the leadership from this member to another voter. All fields are required.
type Handover struct {
	Raft            Raft
	Tracker         *Tracker
	Leases          Leases
	Confirm         func(ctx context.Context) error // waits until a majority has answered a heartbeat
	Member          func(id uint64) *member.Member  // returns nil for an unknown id
	QuorumConnected func() bool
	ConnectedTo     func(id uint64) bool
	// Rank returns the rank of a voter as the next leader.
	Rank            func(id uint64) int64
	ElectionTimeout time.Duration
	Ending          <-chan struct{} // closed when the member begins to stop
	Logger          *zap.Logger
}

// MoveLeader transfers the leadership to the voter target, and returns when target is the leader.
// It returns errs.ErrNotLeader if this member is not the leader.
func (h *Handover) MoveLeader(ctx context.Context, target uint64) error {
	st := h.Raft.Status()
	if st.Leader != st.ID {
		return errs.ErrNotLeader
	}
	if target == st.ID {
		return nil
	}
	if m := h.Member(target); m == nil || m.IsLearner {
		return errs.ErrBadLeaderTransferee
	}
	h.settle(ctx)
	for {
		changed := h.Tracker.Changed()
		if h.Raft.Status().Leader == target {
			return nil
		}
		h.Leases.ExpectSuccessor()
		if err := h.Raft.TransferLeader(target); err != nil {
			return errs.ErrStopped
		}
		select {
		case <-changed:
		case <-time.After(h.ElectionTimeout): // Raft gives up a transfer after this time
		case <-ctx.Done():
			return errTransferTooLong
		case <-h.Ending:
			return errs.ErrStopped
		}
		if leader := h.Raft.Status().Leader; leader != 0 && leader != st.ID && leader != target {
			return errs.ErrLeaderChanged
		}
	}
}

// Await waits while this member knows no leader, and is connected to enough voters for an election. It waits for at
// most one election timeout, and leaves half of the caller's time.
func (h *Handover) Await(ctx context.Context) {
	ctx, cancel := halfOf(ctx, 2*h.ElectionTimeout)
	defer cancel()
	for changed := h.Tracker.Changed(); h.Raft.Status().Leader == 0 && h.QuorumConnected(); changed = h.Tracker.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-h.Ending:
			return
		}
	}
}

// settle writes the remaining time of leases to the log, for at most half an election timeout. It
// leaves half of the caller's time for the transfer.
func (h *Handover) settle(ctx context.Context) {
	ctx, cancel := halfOf(ctx, h.ElectionTimeout)
	defer cancel()
	h.Leases.Settle(ctx)
}

// halfOf returns a context that ends after half of limit, or after half of the time of ctx if that is less.
func halfOf(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	return context.WithTimeout(ctx, limit/2)
}

// Retire transfers the leadership to the best other voter, if there is one and this member
// is the leader. It waits for at most one election timeout.
func (h *Handover) Retire() {
	if st := h.Raft.Status(); st.Leader != st.ID {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), h.ElectionTimeout)
	defer cancel()
	if to := h.Successor(ctx); to != 0 {
		if err := h.MoveLeader(ctx, to); err != nil {
			h.Logger.Info("leadership transfer failed", zap.Stringer("to", member.ID(to)), zap.Error(err))
		}
	}
}

// SaveTTLs writes the remaining time of keys with a TTL to the log, if this member is still the leader at its end. It
// waits for at most one election timeout.
func (h *Handover) SaveTTLs() {
	ctx, cancel := context.WithTimeout(context.Background(), h.ElectionTimeout)
	defer cancel()
	h.Leases.SettleImplicit(ctx)
}

// Depose makes another voter the leader if the member id is the leader. It waits for at most one election
// timeout.
func (h *Handover) Depose(ctx context.Context, id uint64) {
	st := h.Raft.Status()
	switch {
	case id != st.Leader:
		return
	case id == st.ID:
		h.Retire()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.ElectionTimeout)
	defer cancel()
	changed := h.Tracker.Changed()
	if err := h.Raft.TransferLeader(st.ID); err != nil {
		return
	}
	select {
	case <-changed:
	case <-ctx.Done():
	case <-h.Ending:
	}
}

// Successor returns the voter whose log is closest to that of this leader, or 0 if none is active. Among those that
// have almost all entries, the rank comes first.
// A new leader may not have heard from the others yet. Then Successor waits for a round of
// heartbeats.
func (h *Handover) Successor(ctx context.Context) uint64 {
	if id := h.awaitBest(ctx); id != 0 || !h.QuorumConnected() {
		return id
	}
	if err := h.Confirm(ctx); err != nil {
		return 0
	}
	return h.awaitBest(ctx)
}

// awaitBest waits for a fifth of an election timeout at most until the choice of a successor is final. Raft forgets who
// is active once in each election timeout, and a lower rank may answer first.
func (h *Handover) awaitBest(ctx context.Context) uint64 {
	id, rank, final := h.closestVoter(ctx)
	for tries := 20; !final && tries > 0 && clock.Sleep(ctx, h.ElectionTimeout/100) == nil; tries-- {
		next, nextRank, sure := h.closestVoter(ctx)
		if final = sure; next != 0 && (final || nextRank >= rank) {
			id, rank = next, nextRank
		}
	}
	return id
}

func (h *Handover) closestVoter(ctx context.Context) (id uint64, rank int64, final bool) {
	st, err := h.Raft.Progress(ctx)
	if err != nil {
		return 0, math.MinInt64, true
	}
	return chooseSuccessor(st, h.ConnectedTo, h.Rank)
}

// chooseSuccessor returns the best active voter, or 0, and its rank, which is the lowest one if it lags. final is false
// if a connected voter that is not active might have a higher rank.
func chooseSuccessor(
	st raft.Status,
	connected func(id uint64) bool,
	rankOf func(id uint64) int64,
) (id uint64, _ int64, final bool) {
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
