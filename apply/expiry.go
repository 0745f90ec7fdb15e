package apply

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
)

// maxExpiredKeys is the number of deleted keys at which an expiry skips its other leases. The
// leader proposes those again. It bounds its requests itself, but clients may attach more keys
// meanwhile. Another value needs a new format level.
const maxExpiredKeys = 1000

// errExpiryInvalid is the outcome of an expiry that no leader should have proposed.
var errExpiryInvalid = errors.New("apply: an expiry of leases needs format level 5 and the term of its leader")

// leaseExpiry ends leases as one revoke for each would. It skips leases that do not exist.
func (x *executor) leaseExpiry(c *Call, r *requestpb.LeaseExpiryRequest) Result {
	if x.m.Members.Level() < member.BatchedExpiryLevel || c.Request.GetHeader().GetLeaseTerm() == 0 {
		return failed(errExpiryInvalid)
	}
	if err := fence(c); err != nil {
		return failed(err)
	}
	var all Result
	for _, id := range r.GetIds() {
		if len(all.Events) >= maxExpiredKeys {
			break
		}
		if x.until != 0 && x.rev >= x.until && len(x.m.Leases.Keys(lease.ID(id))) > 0 {
			all.cut = true
			break
		}
		one := x.leaseRevoke(c, &rpcpb.LeaseRevokeRequest{ID: id})
		all.Events = append(all.Events, one.Events...)
		all.Leases = append(all.Leases, one.Leases...)
	}
	return all
}

// ApplyUntil is [Machine.Apply] for a restore to a revision that the machine has not reached yet,
// or to any if rev is 0. An entry that expires leases may have later revisions, too. ApplyUntil
// omits them and sets cut. The machine must not apply further entries of that log then.
func (m *Machine) ApplyUntil(e *raftpb.Entry, rev int64) (res Result, cut bool) {
	m.exec.until = rev
	_, res = m.Apply(e, nil)
	m.exec.until = 0
	return res, res.cut
}

// Expires returns the leases of e if it is an entry that expires many.
func Expires(e *raftpb.Entry) []lease.ID {
	data, ok := requestField(e, fieldnum.InternalRaftRequestLeaseExpiry)
	var r requestpb.LeaseExpiryRequest
	if !ok || r.UnmarshalVT(data) != nil {
		return nil
	}
	ids := make([]lease.ID, len(r.Ids))
	for i, id := range r.Ids {
		ids[i] = lease.ID(id)
	}
	return ids
}

// Grants returns the lease that e grants, if it is such an entry.
func Grants(e *raftpb.Entry) (id lease.ID, ok bool) {
	data, ok := requestField(e, fieldnum.InternalRaftRequestLeaseGrant)
	var r rpcpb.LeaseGrantRequest
	if !ok || r.UnmarshalVT(data) != nil {
		return 0, false
	}
	return lease.ID(r.ID), true
}

// TimedRequest returns the request of e if it is an expiry, a revoke or a checkpoint that a leader has
// proposed by its clock. Otherwise it returns nil.
func TimedRequest(e *raftpb.Entry) *requestpb.InternalRaftRequest {
	if !EntryHasTrait(e, Timed) {
		return nil
	}
	r := new(requestpb.InternalRaftRequest)
	if r.UnmarshalVT(e.GetData()) != nil || r.GetHeader().GetLeaseTerm() == 0 {
		return nil
	}
	return r
}
