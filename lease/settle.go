package lease

import (
	"cmp"
	"slices"
	"time"
)

// settleStep is the smallest drop of the remaining time that is written to the log before leadership
// is handed over. It is the resolution of a checkpoint.
const settleStep = time.Second

// Settle calls propose with a checkpoint of every lease that has less time left than the log says, in
// batches of at most [maxCheckpoints]. If they are applied before a planned change of the leader,
// that extends a lease only by the time that the change takes.
//
// Settle calls more after each batch, and stops if that returns false. more may block. Granted leases come before
// implicit ones. Among each kind, those come first that a change of the leader would extend by the largest share of
// their TTL.
//
// onlyImplicit is for a leader that stops without a successor. Without these checkpoints, keys with a TTL would never
// expire in a member that restarts often. Other leases keep their time, because their clients cannot renew them until
// they have connected again.
//
// Settle skips leases that a client keeps alive, as [Expirer.Checkpoints] does: each of them would cost
// another log entry at its next renewal. See [Duties.Checkpoint] for what propose may do.
func (e *Expirer) Settle(onlyImplicit bool, propose func(term uint64, cs []Checkpoint), more func() bool) {
	kinds := []*backlog{&e.granted, &e.implicit}
	if onlyImplicit {
		kinds = kinds[1:]
	}
	for _, from := range kinds {
		for batch := range slices.Chunk(e.unsettled(from), maxCheckpoints) {
			if e.settle(batch, propose) && !more() {
				return
			}
		}
	}
}

// agedLease is a lease that has less time left than the log says, by a share of its TTL.
type agedLease struct {
	id    ID
	share float64
}

// unsettled returns the leases of a backlog that need a checkpoint, the most urgent first.
func (e *Expirer) unsettled(from *backlog) []agedLease {
	e.mu.Lock()
	items, now := slices.Clone(from.deadlines.items), e.clock()
	e.mu.Unlock()
	all := make([]agedLease, 0, len(items))
	for some := range slices.Chunk(items, maxVisits) {
		e.mu.Lock()
		for _, it := range some {
			if age := e.unsettledAge(it, now); age > 0 {
				all = append(all, agedLease{it.id, float64(age) / float64(it.ttl)})
			}
		}
		e.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b agedLease) int {
		if a.share != b.share {
			return cmp.Compare(b.share, a.share)
		}
		return cmp.Compare(a.id, b.id)
	})
	return all
}

// unsettledAge returns how much less time a lease has left than the log says, or 0 if that is not
// worth a checkpoint. The mutex is held.
func (e *Expirer) unsettledAge(it *item, now time.Duration) time.Duration {
	left := it.deadline - now
	age := it.logged - left
	keptAlive := it.renewed && it.logged == it.ttl && it.checkpointDue() > now
	if e.forgetful || left <= 0 || age < settleStep || keptAlive {
		return 0
	}
	return age
}

// settle proposes checkpoints of the leases that still need one, and reports whether there are any.
func (e *Expirer) settle(batch []agedLease, propose func(term uint64, cs []Checkpoint)) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.clock()
	var due []Checkpoint
	for _, l := range batch {
		if it := e.items[l.id]; it != nil && e.unsettledAge(it, now) > 0 {
			due = append(due, e.handOut(it, it.deadline-now))
		}
	}
	if len(due) > 0 {
		propose(e.term, due)
	}
	return len(due) > 0
}

// handOut returns the checkpoint of a lease with the remaining time left. The mutex is held.
func (e *Expirer) handOut(it *item, left time.Duration) Checkpoint {
	remaining := int64((left + time.Second - 1) / time.Second)
	it.logged = seconds(remaining)
	it.handed++
	if it.ttl >= minCheckpointTTL {
		e.checkpoints.put(it, it.checkpointDue())
	}
	return Checkpoint{ID: it.id, Remaining: remaining}
}
