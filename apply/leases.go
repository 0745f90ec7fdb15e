package apply

import (
	"strings"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
)

func (x *executor) leaseGrant(r *rpcpb.LeaseGrantRequest) Result {
	if x.callersLeases().ExceedsLimit(r.GetID()) {
		return failed(errs.ErrTooManyLeases)
	}
	d := lease.Details{Owner: x.owner()}
	if x.m.Members.Level() >= member.LeaseNamesLevel {
		d.Name = strings.Clone(r.GetName())
	}
	change, err := x.m.Leases.Grant(lease.ID(r.GetID()), r.GetTTL(), d)
	if err != nil {
		return failed(err)
	}
	return Result{
		Response: &rpcpb.LeaseGrantResponse{Header: x.header(), ID: r.GetID(), TTL: change.Lease.TTL},
		Leases:   []lease.Change{change},
	}
}

// leaseRevoke revokes a lease and deletes its keys, in ascending order and at one revision.
func (x *executor) leaseRevoke(c *Call, r *rpcpb.LeaseRevokeRequest) Result {
	if err := fence(c); err != nil {
		return failed(err)
	}
	if !x.callersLeases().Has(r.GetID()) {
		return failed(errs.ErrLeaseNotFound)
	}
	id := lease.ID(r.GetID())
	keys := x.m.Leases.Keys(id)
	change, err := x.m.Leases.Revoke(id)
	if err != nil {
		return failed(err)
	}
	t := x.m.KV.Begin()
	// A revoke with a term comes from the leader's clock.
	if c.Request.GetHeader().GetLeaseTerm() != 0 && x.m.Members.Level() >= member.ExpiryEventsLevel {
		t.Expiring()
	}
	for _, key := range keys {
		t.DeleteRange([]byte(key), nil)
	}
	events := x.finish(t)
	return Result{
		Response: &rpcpb.LeaseRevokeResponse{Header: x.header()},
		Events:   events,
		Leases:   []lease.Change{change},
	}
}

// leaseCheckpoint records the remaining TTLs of leases. It skips leases that do not exist.
func (x *executor) leaseCheckpoint(c *Call, r *rpcpb.LeaseCheckpointRequest) Result {
	if err := fence(c); err != nil {
		return failed(err)
	}
	var changes []lease.Change
	for _, p := range r.GetCheckpoints() {
		if change, ok := x.m.Leases.Checkpoint(lease.ID(p.GetID()), p.GetRemaining_TTL()); ok {
			changes = append(changes, change)
		}
	}
	return Result{Response: &rpcpb.LeaseCheckpointResponse{Header: x.header()}, Leases: changes}
}

// fence refuses a request that a leader proposed by its clock if its entry has a later term.
// Another leader had taken over then. So a deposed leader neither revokes nor shortens a lease that
// its successor has renewed.
func fence(c *Call) error {
	if term := c.Request.GetHeader().GetLeaseTerm(); term != 0 && term < c.Term {
		return errs.ErrLeaderChanged
	}
	return nil
}
