package server

import (
	"cmp"
	"context"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/budget"
)

// SetOwner isolates the leases of a user, or shares them again.
func (l *Leases) SetOwner(ctx context.Context, r *coorddpb.SetOwnerRequest) (*coorddpb.SetOwnerResponse, error) {
	if err := l.keys.awaitLevel(ctx, member.LeaseOwnersLevel, levelTimeout, errs.ErrOwnersUnsupported); err != nil {
		return nil, err
	}
	req := &requestpb.InternalRaftRequest{OwnerSet: r}
	return response[*coorddpb.SetOwnerResponse](l.keys.proposer.Propose(ctx, req, false))
}

// ListOwners returns the users who have leases, or whose leases are isolated. A caller without the
// role root gets only itself, with the ids of its leases.
func (l *Leases) ListOwners(ctx context.Context) ([]*coorddpb.Owner, error) {
	if err := l.catchUp(ctx); err != nil {
		return nil, err
	}
	if err := l.keys.awaitLevel(ctx, member.LeaseOwnersLevel, levelTimeout, errs.ErrOwnersUnsupported); err != nil {
		return nil, err
	}
	v := l.view(ctx)
	if err := v.Users.Known(v.Caller); err != nil {
		return nil, err
	}
	names := []string{v.Caller.User}
	if v.Users.Admin(v.Caller) == nil {
		names = append(v.Users.Users(), v.Leases.Owners()...)
		slices.Sort(names)
	}
	var owners []*coorddpb.Owner
	for _, name := range slices.Compact(names) {
		if u, limit := v.Leases.Usage(name), v.Users.MaxLeases(name); u != (lease.Usage{}) || limit != 0 {
			owners = append(owners, &coorddpb.Owner{
				User:           name,
				Leases:         u.Explicit,
				ImplicitLeases: u.Implicit,
				MaxLeases:      limit,
			})
		}
	}
	if len(owners) > 0 && v.Users.Admin(v.Caller) != nil {
		owners[0].LeaseIds = listedIDs(v.Leases, v.Caller.User)
	}
	return owners, nil
}

// maxListedIDs bounds [coorddpb.Owner.LeaseIds].
const maxListedIDs = 10_000

// listedIDs returns the leases of an owner. If there are too many, it omits the implicit ones first,
// since their keys lead to them.
func listedIDs(t *lease.Table, owner string) (ids []int64) {
	all := t.OwnedBy(owner)
	for _, id := range all {
		if len(all) <= maxListedIDs || len(ids) < maxListedIDs && !t.Details(id).Implicit {
			ids = append(ids, int64(id))
		}
	}
	return ids
}

// LeaseOwner returns the owner of a lease as this member knows it, or "". It checks no permissions.
func (l *Leases) LeaseOwner(id int64) string {
	return l.authorizer.data.Leases().Details(lease.ID(id)).Owner
}

// view returns the leases of this member as the caller of ctx sees them.
func (l *Leases) view(ctx context.Context) apply.LeaseRights {
	return l.viewOf(l.authorizer.Users(), auth.FromContext(ctx))
}

func (l *Leases) viewOf(st *auth.State, c auth.Caller) apply.LeaseRights {
	return apply.LeaseRights{Users: st, Caller: c, Leases: l.authorizer.data.Leases()}
}

// mayBeHidden reports whether a lease may be hidden from the caller. That includes a lease that this
// member lacks: the leader may have it, and answers without knowing the caller.
func (l *Leases) mayBeHidden(ctx context.Context, id int64) bool {
	v := l.view(ctx)
	return v.Lacks(id) && v.Users.IsolatesLeases()
}

// find returns errs.ErrLeaseNotFound if a lease is hidden from the caller. While any user has isolated
// leases, a lease that does not exist takes the same path.
func (l *Leases) find(ctx context.Context, id int64) error {
	if !l.mayBeHidden(ctx, id) {
		return nil
	}
	return l.require(ctx, id)
}

// require returns errs.ErrLeaseNotFound if the caller is not root, and a lease is hidden or does not exist.
func (l *Leases) require(ctx context.Context, id int64) error {
	if !l.view(ctx).Lacks(id) {
		return nil
	}
	if err := l.catchUp(ctx); err != nil || !l.view(ctx).Lacks(id) {
		return err
	}
	return cmp.Or[error](l.authorizer.Users().Known(auth.FromContext(ctx)), errs.ErrLeaseNotFound)
}

// catchUp waits until this member has all that was committed before the call. It returns an error if
// the member must not answer from its data.
func (l *Leases) catchUp(ctx context.Context) error {
	if err := l.withdrawal.Err(); err != nil {
		return err
	}
	return cmp.Or(l.authorizer.wait(ctx), l.authorizer.data.Trusted())
}

// ownLeaseBytes is the memory for a lease in a list and in the encoded response.
const ownLeaseBytes = 128

// ownLeases lists the leases of the caller. Those of others take none of its memory budget.
func ownLeases(ctx context.Context, v apply.LeaseRights) (*rpcpb.LeaseLeasesResponse, error) {
	if err := v.Users.Known(v.Caller); err != nil {
		return nil, err
	}
	u := v.Leases.Usage(v.Caller.User)
	if err := budget.FromContext(ctx).Take(int(u.Explicit+u.Implicit) * ownLeaseBytes); err != nil {
		return nil, err
	}
	resp := new(rpcpb.LeaseLeasesResponse)
	for _, id := range v.Leases.OwnedBy(v.Caller.User) {
		resp.Leases = append(resp.Leases, &rpcpb.LeaseStatus{ID: int64(id)})
	}
	return resp, nil
}
