package lessor

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/lease"
)

// Appended must be called with the entries that this member appends to its log as the leader of a
// term, before any of them can be committed.
func (l *Lessor) Appended(entries []*raftpb.Entry) {
	for _, e := range entries {
		l.noteEntry(e, e.GetIndex(), e.GetTerm())
	}
}

// Screen must be called just before this member appends entries as the leader of a term. All earlier
// entries must have been passed to Appended. It removes those ids from expiries and checkpoints that
// may name another lease at that place in the log.
func (l *Lessor) Screen(term uint64, entries []*raftpb.Entry) {
	var ahead unapplied // entries[:noted], which have no indexes yet
	noted := 0
	// Ask this before the expirer, which observes an entry before l.unapplied forgets it.
	mayBeReplaced := func(id lease.ID) bool {
		if ahead.revocations.has(id, term) || l.revocations.has(id, term) {
			return true
		}
		granted := ahead.grants.has(id, term) || l.grants.has(id, term)
		return granted && !l.expirer.Explicit(id) // an implicit lease ends without a revoke
	}
	for i, e := range entries {
		r := apply.TimedRequest(e)
		if r == nil || r.Header.LeaseTerm != term { // apply refuses those of earlier terms
			continue
		}
		for ; noted < i; noted++ {
			ahead.noteEntry(entries[noted], uint64(noted+1), term)
		}
		if l.removeStale(r, mayBeReplaced) {
			e.Data, _ = r.MarshalVT() // cannot fail
		}
	}
}

// removeStale removes the leases that r must not end or shorten, and reports whether there are any.
func (l *Lessor) removeStale(r *requestpb.InternalRaftRequest, mayBeReplaced func(lease.ID) bool) bool {
	spared := func(id int64) bool { return mayBeReplaced(lease.ID(id)) || !l.expirer.Revoking(lease.ID(id)) }
	stale := func(p *rpcpb.LeaseCheckpoint) bool {
		c := lease.Checkpoint{ID: lease.ID(p.ID), Remaining: p.Remaining_TTL}
		return c.Remaining != 0 && (mayBeReplaced(c.ID) || !l.expirer.Current(c)) // 0 is the whole TTL
	}
	size := r.SizeVT()
	switch {
	case r.LeaseExpiry != nil:
		r.LeaseExpiry.Ids = slices.DeleteFunc(r.LeaseExpiry.Ids, spared)
	case r.LeaseCheckpoint != nil:
		r.LeaseCheckpoint.Checkpoints = slices.DeleteFunc(r.LeaseCheckpoint.Checkpoints, stale)
	case spared(r.LeaseRevoke.ID):
		r.LeaseRevoke.ID = 0 // no lease has this id
	}
	return r.SizeVT() != size
}

// checkNotImplicit returns errs.ErrLeaseExist if id is that of an implicit lease. Apply would refuse
// its grant, too. But Screen would postpone the expiry for as long as a client repeats that grant.
func (l *Lessor) checkNotImplicit(ctx context.Context, id lease.ID) error {
	implicit := func() bool { return l.o.Member.Leases().Details(id).Implicit }
	if !implicit() {
		return nil
	}
	if err := l.o.Member.LinearizableWait(ctx); err != nil || !implicit() {
		return err
	}
	return errs.ErrLeaseExist
}
