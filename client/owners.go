package client

import (
	"context"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// LeaseOwner is a user with the numbers of its leases.
type LeaseOwner = coorddpb.Owner

// IsolateLeases hides the leases of a user from all others but root, and theirs from the user. A grant
// beyond the limit then fails with errs.ErrTooManyLeases. Puts with a TTL do not count.
func (u Users) IsolateLeases(ctx context.Context, user string, limit int64) (*coorddpb.SetOwnerResponse, error) {
	if limit <= 0 {
		return nil, errs.ErrLeaseLimitInvalid
	}
	return u.setOwner(ctx, &coorddpb.SetOwnerRequest{User: user, MaxLeases: limit})
}

// ShareLeases undoes [Users.IsolateLeases].
func (u Users) ShareLeases(ctx context.Context, user string) (*coorddpb.SetOwnerResponse, error) {
	return u.setOwner(ctx, &coorddpb.SetOwnerRequest{User: user})
}

func (u Users) setOwner(ctx context.Context, req *coorddpb.SetOwnerRequest) (*coorddpb.SetOwnerResponse, error) {
	resp, err := ask[coorddpb.SetOwnerResponse](ctx, u, services.Owners_Set_FullMethodName, false, req)
	return resp, ifNoService(err, errs.ErrOwnersUnsupported)
}

// LeaseOwners returns the users who have leases, or whose leases are isolated, in the order of their
// names. A user without the role root gets only itself.
func (c *Client) LeaseOwners(ctx context.Context) ([]*LeaseOwner, error) {
	resp, err := ask[coorddpb.ListOwnersResponse](ctx, c.Users(), services.Owners_List_FullMethodName, true, new(coorddpb.ListOwnersRequest))
	return resp.GetOwners(), ifNoService(err, errs.ErrOwnersUnsupported)
}

// LeasesWithOwners is like [Client.Leases], and adds the owner of each lease that has one.
func (c *Client) LeasesWithOwners(ctx context.Context) (*rpcpb.LeaseLeasesResponse, error) {
	return c.listLeases(ctx, &rpcpb.LeaseLeasesRequest{WithOwner: true})
}

// WithOwner adds the user who was granted the lease to the response, if there is one.
func WithOwner() TimeToLiveOption {
	return func(r *rpcpb.LeaseTimeToLiveRequest) { r.WithOwner = true }
}
