package lease

import "time"

// settleStep is the smallest drop of the remaining time that is written to the log before leadership
// is handed over. It is the resolution of a checkpoint.
const settleStep = time.Second

// Settle calls propose with a checkpoint of every lease that has less time left than the log says, in
// batches of at most [maxCheckpoints]. The server calls it before it hands leadership to another
// member, and hands over when the proposals are applied. So a planned change of the leader extends a
// lease only by the time that the change takes.
//
// Settle skips leases that a client keeps alive, as [Expirer.Checkpoints] does: each of them would cost
// another log entry at its next renewal. See [Duties.Checkpoint] for what propose may do.
func (e *Expirer) Settle(propose func(term uint64, cs []Checkpoint)) { e.settle(false, propose) }

// SettleImplicit is Settle for the implicit leases, before the leader stops without a successor. Otherwise keys with
// a TTL would never expire in a member that restarts often. Other leases keep their time, because their clients
// cannot renew them until they have connected again.
func (e *Expirer) SettleImplicit(propose func(term uint64, cs []Checkpoint)) { e.settle(true, propose) }

func (e *Expirer) settle(onlyImplicit bool, propose func(term uint64, cs []Checkpoint)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.primary || e.forgetful {
		return
	}
	now := e.clock()
	var due []Checkpoint
	for _, it := range e.items {
		if onlyImplicit && it.deadlines != &e.implicit {
			continue
		}
		left := it.deadline - now
		aged := it.logged - left
		if left <= 0 || aged < settleStep || it.renewed && it.logged == it.ttl && it.checkpointDue() > now {
			continue
		}
		due = append(due, e.handOut(it, left))
		if len(due) == maxCheckpoints {
			propose(e.term, due)
			due = nil
		}
	}
	if len(due) > 0 {
		propose(e.term, due)
	}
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
