package lease

import (
	"maps"
	"slices"
	"time"
)

// inheritance is the progress of a new leader in reading the table. Reading all of a large table at
// once would stop the apply loop.
type inheritance struct {
	since  time.Duration // when the Expirer was promoted
	extend time.Duration // see [Expirer.Promote]
	unread int           // number of shards
}

// loadMore continues to read the table after a promotion.
func (e *Expirer) loadMore() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.loadShards(e.clock())
}

// loadShards reads shards of the table until it has seen [maxVisits] leases. The mutex is held, so
// a change that it misses is yet to be observed.
func (e *Expirer) loadShards(now time.Duration) {
	for seen := 0; e.inherited.unread > 0 && seen < maxVisits; {
		e.inherited.unread--
		for _, id := range e.table.shards[e.inherited.unread].ids() {
			if seen++; e.items[id] == nil {
				e.load(id, now)
			}
		}
	}
}

// load starts to time a lease of the table, if it exists. The time counts from now, since the lease
// may have been granted after the promotion.
func (e *Expirer) load(id ID, now time.Duration) {
	l, ok := e.table.Get(id)
	if !ok {
		return
	}
	d := e.table.Details(id)
	if since := e.inherited.since; d.Implicit {
		// Leases with equal deadlines are written in the order of their rows, which changes few pages.
		now = since + (now - since + time.Second - 1).Truncate(time.Second)
	}
	e.add(l, d.Owner, d.Implicit, now+e.inherited.extend)
}

// ids returns the leases of a shard in no particular order.
func (s *shard) ids() []ID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Keys(s.leases))
}
