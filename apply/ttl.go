package apply

import (
	"hash/crc32"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
)

// leaseFor returns the lease for the key of a put. That is a new, implicit lease if the put has a TTL, and
// otherwise the given one.
//
// A member of an earlier release proposes the field without knowing it. So the field has no effect below the level,
// and any value is valid.
func (x *executor) leaseFor(r *rpcpb.PutRequest, otherwise int64) int64 {
	if r.GetTtlSeconds() <= 0 || x.m.Members.Level() < member.PutTTLLevel {
		return otherwise
	}
	ttl := min(r.GetTtlSeconds(), lease.MaxTTL)
	details := lease.Details{Implicit: true, Owner: x.owner()}
	// All members must choose the same id. Ids rise with the revision, so a commit changes few pages of the table of
	// leases. Their ends look random, so that they do not take one that a client will ask for.
	rising := uint64(x.rev)<<20 | uint64(crc32.ChecksumIEEE(r.GetKey())>>12)
	for id := lease.ID(1<<61 | rising%(1<<61)); ; id++ {
		if change, err := x.m.Leases.Grant(id, ttl, details); err == nil {
			x.implied = append(x.implied, change)
			return int64(id)
		}
	}
}

// endSpent ends the implicit leases that have lost their last key by these events. Otherwise a key that is written
// again and again would leave a lease behind each time.
func (x *executor) endSpent(events []mvcc.Event) {
	for i := range events {
		if id := lease.ID(events[i].PrevLease); id != 0 && x.m.Leases.Spent(id) {
			change, _ := x.m.Leases.Revoke(id) // it exists
			x.implied = append(x.implied, change)
		}
	}
}
