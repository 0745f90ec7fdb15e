package lease

import (
	"sync/atomic"
	"time"
)

// The bounds of expiries. Those of weights and batches apply to [Duties.Expire].
const (
	// maxWeight is the weight at which a batch is full, see [Table.weight].
	maxWeight = 1000
	// weightBytes is the length of a key that weighs as much as another key.
	weightBytes = 1024
	// maxBatches is the number of batches of one backlog that may be under way.
	maxBatches = 4
	// maxVisits is the number of leases after which a pass releases the mutex of the Expirer. The
	// apply loop and renewals wait for that mutex.
	maxVisits = 10_000
)

// party is a group of leases that takes turns with the others. So locks do not wait for the leases
// that a client of etcd grants for single keys. Nor do other sessions, once they were renewed.
type party struct {
	owner   string
	renewed bool
	locks   bool // see [Table.hasLocked]
}

// backlog has the deadlines of one kind of leases, and those leases whose time is over. The zero
// value is empty.
type backlog struct {
	deadlines queue
	overdue   map[party][]*item // by deadline; no list is empty; items may be dropped
	turns     []party           // the keys of overdue, the next one first
}

// collect moves leases whose time is over from the deadlines to their parties.
func (b *backlog) collect(now time.Duration, t *Table) {
	for range maxVisits {
		it := b.deadlines.first()
		if it == nil || it.at[byDeadline] > now {
			return
		}
		if it.deadline > now { // renewed since it was put there
			b.deadlines.put(it, it.deadline)
			continue
		}
		b.deadlines.remove(it)
		if b.overdue == nil {
			b.overdue = make(map[party][]*item)
		}
		p := party{it.owner, it.renewed, t.hasLocked(it.id)}
		if b.overdue[p] == nil {
			b.turns = append(b.turns, p)
		}
		b.overdue[p] = append(b.overdue[p], it)
	}
}

// take hands out the first overdue lease of the next party. It returns nil if there is none.
func (b *backlog) take() *item {
	for len(b.turns) > 0 {
		p := b.turns[0]
		it, rest := b.overdue[p][0], b.overdue[p][1:]
		b.turns = b.turns[1:]
		if len(rest) == 0 {
			delete(b.overdue, p)
		} else {
			b.overdue[p] = rest
			b.turns = append(b.turns, p)
		}
		if !it.dropped {
			it.revoking = true
			return it
		}
	}
	return nil
}

// expired returns at most limit leases whose time is over, and observes [revokeRate]. It returns a
// lease once, unless the lease is given back.
func (e *Expirer) expired(limit int) Batch {
	e.mu.Lock()
	defer e.mu.Unlock()
	b := Batch{Term: e.term}
	now := e.clock()
	for _, from := range []*backlog{&e.granted, &e.implicit} {
		from.collect(now, e.table)
		for len(b.IDs) < limit && len(from.turns) > 0 {
			if from == &e.granted && !e.limit.AllowN(time.Unix(0, 0).Add(now), 1) {
				break
			}
			if it := from.take(); it != nil {
				b.IDs = append(b.IDs, it.id)
			}
		}
	}
	return b
}

// expireBatches passes batches of a backlog to expire, while few enough are under way.
func (e *Expirer) expireBatches(from *backlog, underWay *atomic.Int32, expire func(Batch, func())) {
	e.mu.Lock()
	from.collect(e.clock(), e.table)
	e.mu.Unlock()
	for range maxBatches - underWay.Load() {
		b := e.fill(from)
		if len(b.IDs) == 0 {
			return
		}
		underWay.Add(1)
		expire(b, func() {
			e.GiveBack(b.IDs...) // ignores those that have ended
			underWay.Add(-1)
		})
	}
}

// fill returns the overdue leases for one entry.
func (e *Expirer) fill(from *backlog) Batch {
	e.mu.Lock()
	defer e.mu.Unlock()
	b := Batch{Term: e.term}
	for weight := 0; weight < maxWeight; {
		it := from.take()
		if it == nil {
			break
		}
		b.IDs = append(b.IDs, it.id)
		weight += e.table.weight(it.id)
	}
	return b
}

// weight returns the work of ending a lease, in keys. It is at least 1.
func (t *Table) weight(id ID) int {
	weight := 0
	for _, key := range t.Keys(id) {
		weight += 1 + len(key)/weightBytes
	}
	return max(weight, 1)
}

// hasLocked reports whether this member has seen a lease with an owner key of a lock or an election.
func (t *Table) hasLocked(id ID) bool {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.leases[id]
	return e != nil && e.keys.locked
}
