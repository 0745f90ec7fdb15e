package client

import (
	"slices"
	"sync"
	"time"
)

// maxRecentGrants is the number of leases that recentGrants remembers.
const maxRecentGrants = 256

// recentGrants remembers when the newest leases of a client expire, because a keeper must know that before its first
// renewal.
type recentGrants struct {
	mu     sync.Mutex
	grants []grant
}

type grant struct {
	id      LeaseID
	expires time.Time
}

// add records that a request which was sent at a time has granted or renewed a lease for ttl seconds.
func (r *recentGrants) add(id LeaseID, sent time.Time, ttl int64) {
	r.take(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.grants = append(r.grants, grant{id, sent.Add(ttlDuration(ttl))})
	r.grants = r.grants[max(len(r.grants)-maxRecentGrants, 0):]
}

// take forgets a lease. It returns the time until which the lease certainly lives, or the zero time.
func (r *recentGrants) take(id LeaseID) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.grants, func(g grant) bool { return g.id == id })
	if i < 0 {
		return time.Time{}
	}
	expires := r.grants[i].expires
	r.grants = slices.Delete(r.grants, i, i+1)
	return expires
}
