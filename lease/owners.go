package lease

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// Usage has the numbers of the leases of one owner.
type Usage struct {
	// Owner is empty for the leases without an owner.
	Owner string
	// Explicit and Implicit count the two kinds of leases, see [Details].
	Explicit, Implicit int64
}

// owners counts the leases of each owner. No other lock is taken while its mutex is held.
type owners struct {
	mu    sync.Mutex
	usage map[string]Usage // only of owners with leases
}

// add adds n leases. It returns a copy of the owner's name, which all its leases share.
func (o *owners) add(d Details, n int64) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.usage == nil {
		o.usage = map[string]Usage{}
	}
	u, ok := o.usage[d.Owner]
	if !ok {
		u.Owner = strings.Clone(d.Owner)
	}
	if d.Implicit {
		u.Implicit += n
	} else {
		u.Explicit += n
	}
	if u.Explicit+u.Implicit == 0 {
		delete(o.usage, u.Owner)
	} else {
		o.usage[u.Owner] = u
	}
	return u.Owner
}

// Usage returns the usage of an owner. It is empty if the owner has no leases.
func (t *Table) Usage(owner string) Usage {
	t.owners.mu.Lock()
	defer t.owners.mu.Unlock()
	return t.owners.usage[owner]
}

// Owners returns the owners that have leases, in no particular order.
func (t *Table) Owners() []string {
	t.owners.mu.Lock()
	defer t.owners.mu.Unlock()
	return slices.Collect(maps.Keys(t.owners.usage))
}

// Owner returns the owner of a lease. ok is false if there is no such lease.
func (t *Table) Owner(id ID) (owner string, ok bool) {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if e := s.leases[id]; e != nil {
		return e.details.Owner, true
	}
	return "", false
}

// OwnedBy returns the ids of the leases of an owner in ascending order.
func (t *Table) OwnedBy(owner string) []ID {
	var ids []ID
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		for id, e := range s.leases {
			if e.details.Owner == owner {
				ids = append(ids, id)
			}
		}
		s.mu.RUnlock()
	}
	slices.Sort(ids)
	return ids
}
