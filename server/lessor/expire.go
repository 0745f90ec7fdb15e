package lessor

import (
	"context"
	"errors"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/lease"
)

const (
	// maxRevokes is how many revokes of single expired leases may wait for their result at once.
	maxRevokes = 64
	// maxCheckpoints is the same for batches of checkpoints, which writes of clients wait behind.
	maxCheckpoints = 4
)

// Observe takes note of changes to the table of leases. The apply loop calls it for each entry.
func (l *Lessor) Observe(changes []lease.Change) {
	if len(changes) == 0 {
		return
	}
	l.expirer.Observe(changes...)
	l.ends.observe(changes)
	l.generations.observe(changes)
	l.metrics.count(changes)
}

// Applied must be called by the apply loop when it has applied all entries up to one of the given
// index and term, and published the table of leases. If this member leads in that term, the expirer
// begins: it now knows every lease of the terms before.
func (l *Lessor) Applied(index, term uint64) {
	l.forgetEntries(index)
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

// Demote stops the expirer. It must be called when this member stops leading.
func (l *Lessor) Demote() {
	l.expirer.Demote()
	l.ends.wakeAll()
}

// Replaced must be called by the apply loop when other data have replaced the table of leases. They end with an entry
// of the given index and term. If this member leads, the expirer begins again, as in a new term. [Lessor.Screen] drops
// what the earlier one has proposed.
func (l *Lessor) Replaced(index, term uint64) {
	l.generations.advanceAll()
	l.Demote()
	l.term = 0
	l.Applied(index, term)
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
		CanExpire:  l.o.CanExpireMany,
		Expire: func(b lease.Batch, done func()) {
			l.metrics.expired.Add(float64(len(b.IDs)))
			l.running.Go(func() error {
				defer done()
				l.expireMany(ctx, b.Term, b.IDs)
				return nil
			})
		},
		Busy: func() bool { return l.checkpoints.Load() >= maxCheckpoints },
	})
	return nil
}

// expireMany ends expired leases with one entry. If the entry is too large for the disk or for a
// request, it ends each half by itself. So a lease that does not fit keeps no other one.
func (l *Lessor) expireMany(ctx context.Context, term uint64, ids []lease.ID) {
	err := l.proposeExpiry(ctx, term, ids)
	tooLarge := status.Code(err) == codes.FailedPrecondition || errors.Is(err, errs.ErrRequestTooLarge)
	switch half := len(ids) / 2; {
	case err == nil || ctx.Err() != nil:
	case tooLarge && half > 0:
		l.expireMany(ctx, term, ids[:half])
		l.expireMany(ctx, term, ids[half:])
	default:
		l.o.Logger.Debug("could not revoke expired leases; trying again", zap.Int("count", len(ids)), zap.Error(err))
	}
}

func (l *Lessor) proposeExpiry(ctx context.Context, term uint64, ids []lease.ID) error {
	r := &requestpb.LeaseExpiryRequest{Ids: make([]int64, len(ids))}
	for i, id := range ids {
		r.Ids[i] = int64(id)
	}
	_, err := l.o.Member.Propose(ctx, &requestpb.InternalRaftRequest{
		Header:      &requestpb.RequestHeader{LeaseTerm: term},
		LeaseExpiry: r,
	})
	return err
}

// revokeExpired revokes an expired lease, or returns it to the expirer if that fails.
func (l *Lessor) revokeExpired(ctx context.Context, term uint64, id lease.ID) {
	_, err := l.o.Member.Propose(ctx, &requestpb.InternalRaftRequest{
		Header:      &requestpb.RequestHeader{LeaseTerm: term},
		LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: int64(id)},
	})
	if err != nil && !errors.Is(err, errs.ErrLeaseNotFound) && ctx.Err() == nil {
		l.o.Logger.Debug("could not revoke an expired lease; trying again", zap.Int64("lease", int64(id)), zap.Error(err))
	}
	if err != nil { // also if Screen has removed the id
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
	l.checkpoints.Add(1)
	l.running.Go(func() error {
		defer l.checkpoints.Add(-1)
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
// before this member hands leadership over. Writes of clients continue meanwhile. If it fails or
// ctx ends, the next leader counts the other leases from their last checkpoint, so they live longer.
func (l *Lessor) Settle(ctx context.Context) { l.settle(ctx, false) }

// SettleImplicit is Settle for a leader that stops without a successor, see [lease.Expirer.Settle].
func (l *Lessor) SettleImplicit(ctx context.Context) { l.settle(ctx, true) }

func (l *Lessor) settle(ctx context.Context, onlyImplicit bool) {
	var waits []func() (any, error)
	var failed error
	await := func(remaining int) {
		for ; len(waits) > remaining; waits = waits[1:] {
			if _, err := waits[0](); err != nil {
				failed = err
			}
		}
	}
	l.expirer.Settle(onlyImplicit, func(term uint64, cs []lease.Checkpoint) {
		if wait, err := l.o.Member.Enqueue(ctx, checkpointRequest(term, cs)); err != nil {
			failed = err
		} else {
			waits = append(waits, wait)
		}
	}, func() bool {
		await(maxCheckpoints - 1)
		return failed == nil && ctx.Err() == nil
	})
	if await(0); failed != nil {
		l.o.Logger.Info("could not checkpoint leases before the end of the leadership", zap.Error(failed))
	}
}
