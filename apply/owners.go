package apply

import (
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/tables/formatlevel"
	"github.com/coordd/coordd/internal/tables/leaserights"
)

// callersLeases returns the leases as the caller of the current entry sees them.
func (x *executor) callersLeases() leaserights.View {
	return leaserights.View{Users: x.auth.Current(), Caller: x.caller, Leases: x.leases}
}

// owner returns the owner of the leases that the current entry grants.
func (x *executor) owner() string {
	if x.members.Level() < formatlevel.LeaseOwners {
		return ""
	}
	return x.auth.Current().OwnerFor(x.caller)
}

// setOwner isolates the leases of a user, or shares them again.
func (x *executor) setOwner(r *coorddpb.SetOwnerRequest) error {
	if x.members.Level() < formatlevel.LeaseOwners {
		return errs.ErrOwnersUnsupported
	}
	return x.auth.SetMaxLeases(r.GetUser(), r.GetMaxLeases())
}
