package lessor

import (
	"context"
	"errors"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/lease"
)

// maxRevokes is how many revokes of expired leases may wait for their result at once.
const maxRevokes = 64

// Appended must be called with the entries that this member appends to its log as the leader of a
// term, before any of them can be committed.
func (l *Lessor) Appended(entries []*raftpb.Entry) {
	for _, e := range entries {
		if id, ok := apply.Revokes(e); ok {
			l.revocations.add(id, e.GetIndex(), e.GetTerm())
		}
	}
}

// Observe takes note of changes to the table of leases. The apply loop calls it for each entry.
func (l *Lessor) Observe(changes []lease.Change) {
	if len(changes) == 0 {
		return
	}
	l.expirer.Observe(changes...)
	l.ends.observe(changes)
	l.metrics.count(changes)
}

// Applied must be called by the apply loop when it has applied all entries up to one of the given
// index and term, and published the table of leases. If this member leads in that term, the expirer
// begins: it now knows every lease of the terms before.
func (l *Lessor) Applied(index, term uint64) {
	l.revocations.applied(index)
	l.ends.published()
	st := l.o.Member.Status()
	if st.Leader != st.ID || term != st.Term || l.term == term {
		return
	}
	l.term = term
	l.expirer.Promote(term, l.o.Member.Leases(), l.leading.lapse)
	// Demote may have been called before Promote, and this member may even lead again in a later term.
	if now := l.o.Member.Status(); now.Leader != now.ID || now.Term != term {
		l.expirer.Demote()
	}
}

// Demote stops the expirer. It must be called when this member stops leading, and when a snapshot has
// replaced the table of leases.
func (l *Lessor) Demote() {
	l.expirer.Demote()
	l.ends.wakeAll()
}

// expire proposes to revoke expired leases, and the checkpoints that are due, until ctx ends.
func (l *Lessor) expire(ctx context.Context) error {
	slots := make(chan struct{}, maxRevokes)
	l.expirer.Run(ctx, lease.Duties{
		Revoke: func(b lease.Batch) {
			for _, id := range b.IDs {
				select {
				case slots <- struct{}{}:
				case <-ctx.Done():
					return
				}
				l.metrics.expired.Inc()
				l.running.Go(func() error {
					defer func() { <-slots }()
					l.revokeExpired(ctx, b.Term, id)
					return nil
				})
			}
		},
		Checkpoint: func(term uint64, cs []lease.Checkpoint) { l.checkpoint(ctx, term, cs) },
	})
	return nil
}

// revokeExpired revokes an expired lease, or returns it to the expirer if that fails.
func (l *Lessor) revokeExpired(ctx context.Context, term uint64, id lease.ID) {
	_, err := l.o.Member.Propose(ctx, &requestpb.InternalRaftRequest{
		Header:      &requestpb.RequestHeader{LeaseTerm: term},
		LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: int64(id)},
	})
	if err != nil && !errors.Is(err, errs.ErrLeaseNotFound) && ctx.Err() == nil {
		l.o.Logger.Debug("could not revoke an expired lease; trying again", zap.Int64("lease", int64(id)), zap.Error(err))
		l.expirer.GiveBack(id)
	}
}

// checkpoint proposes checkpoints. It does not block. A lost checkpoint is replaced by the next one of
// the lease.
func (l *Lessor) checkpoint(ctx context.Context, term uint64, cs []lease.Checkpoint) {
	wait, err := l.o.Member.Enqueue(ctx, checkpointRequest(term, cs))
	if err != nil {
		l.o.Logger.Warn("could not checkpoint leases", zap.Int("count", len(cs)), zap.Error(err))
		return
	}
	l.running.Go(func() error {
		if _, err := wait(); err != nil {
			l.o.Logger.Debug("lost a checkpoint of leases", zap.Int("count", len(cs)), zap.Error(err))
		}
		return nil
	})
}

func checkpointRequest(term uint64, cs []lease.Checkpoint) *requestpb.InternalRaftRequest {
	r := new(rpcpb.LeaseCheckpointRequest)
	for _, c := range cs {
		r.Checkpoints = append(r.Checkpoints, &rpcpb.LeaseCheckpoint{ID: int64(c.ID), Remaining_TTL: c.Remaining})
	}
	return &requestpb.InternalRaftRequest{Header: &requestpb.RequestHeader{LeaseTerm: term}, LeaseCheckpoint: r}
}

// Settle writes the remaining time of every lease to the log, and waits until it is applied. Call it
// before this member hands leadership over. If it fails, the next leader counts from the last
// checkpoint, and leases live longer.
func (l *Lessor) Settle(ctx context.Context) { l.settle(ctx, l.expirer.Settle) }

// SettleImplicit is Settle for a leader that stops without a successor, see [lease.Expirer.SettleImplicit].
func (l *Lessor) SettleImplicit(ctx context.Context) { l.settle(ctx, l.expirer.SettleImplicit) }

func (l *Lessor) settle(ctx context.Context, due func(propose func(uint64, []lease.Checkpoint))) {
	var waits []func() (any, error)
	due(func(term uint64, cs []lease.Checkpoint) {
		if wait, err := l.o.Member.Enqueue(ctx, checkpointRequest(term, cs)); err == nil {
			waits = append(waits, wait)
		}
	})
	for _, wait := range waits {
		if _, err := wait(); err != nil {
			l.o.Logger.Info("could not checkpoint leases before the end of the leadership", zap.Error(err))
		}
	}
}
