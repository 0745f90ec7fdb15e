package apply

import (
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/tables/formatlevel"
	"github.com/coordd/coordd/internal/tables/leaserights"
)

// callersLeases returns the leases as the caller of the current entry sees them.
func (x *executor) callersLeases() leaserights.View {
	return leaserights.View{Users: x.m.Auth.Current(), Caller: x.caller, Leases: x.m.Leases}
}

// owner returns the owner of the leases that the current entry grants.
func (x *executor) owner() string {
	if x.m.Members.Level() < formatlevel.LeaseOwners {
		return ""
	}
	return x.m.Auth.Current().OwnerFor(x.caller)
}

// setOwner isolates the leases of a user, or shares them again.
func (x *executor) setOwner(r *coorddpb.SetOwnerRequest) error {
	if x.m.Members.Level() < formatlevel.LeaseOwners {
		return errs.ErrOwnersUnsupported
	}
	return x.m.Auth.SetMaxLeases(r.GetUser(), r.GetMaxLeases())
}
