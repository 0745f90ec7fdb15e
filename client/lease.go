package client

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// LeaseID is the id of a lease. 0 means no lease.
type LeaseID int64

// GrantOption configures Grant.
type GrantOption func(*rpcpb.LeaseGrantRequest)

// WithLeaseID sets the id of the new lease, which is random otherwise. Grant returns
// errs.ErrLeaseExist if a lease with that id exists.
func WithLeaseID(id LeaseID) GrantOption {
	return func(r *rpcpb.LeaseGrantRequest) { r.ID = int64(id) }
}

// WithLeaseName tells people who uses the new lease. Lists of locks show it. It has at most 256 bytes
// of UTF-8. etcd and clusters below format level 4 ignore it.
func WithLeaseName(name string) GrantOption {
	return func(r *rpcpb.LeaseGrantRequest) { r.Name = name }
}

// Grant creates a lease that lives for ttl seconds after its last renewal. The response contains
// the granted time, which is never shorter. Without WithLeaseID the call is repeated until it
// succeeds or ctx ends. After an error there is at most one lease, which then expires.
func (c *Client) Grant(ctx context.Context, ttl int64, opts ...GrantOption) (*rpcpb.LeaseGrantResponse, error) {
	req, resp := &rpcpb.LeaseGrantRequest{TTL: ttl}, new(rpcpb.LeaseGrantResponse)
	for _, o := range opts {
		o(req)
	}
	k := call{method: services.Lease_LeaseGrant_FullMethodName, idempotent: req.ID == 0}
	drawn := req.ID == 0
	if drawn {
		req.ID = 1 + rand.Int64N(math.MaxInt64)
	}
	sent := time.Now()
	err := c.invoke(ctx, k, req, resp)
	if drawn && errors.Is(err, errs.ErrLeaseExist) {
		// The id is random with 63 bits, so an earlier attempt of this call created the lease and
		// its response was lost.
		if resp, err = c.granted(ctx, req.ID); errors.Is(err, errs.ErrLeaseNotFound) {
			return c.Grant(ctx, ttl, opts...) // the lease has expired since
		}
	}
	if err != nil {
		return nil, err
	}
	c.leases.granted.add(LeaseID(resp.ID), sent, resp.TTL)
	return resp, nil
}

// granted returns the response for a lease that an earlier attempt created.
func (c *Client) granted(ctx context.Context, id int64) (*rpcpb.LeaseGrantResponse, error) {
	ttl, err := c.TimeToLive(ctx, LeaseID(id))
	if err != nil {
		return nil, err
	}
	if ttl.TTL < 0 {
		return nil, errs.ErrLeaseNotFound
	}
	return &rpcpb.LeaseGrantResponse{Header: ttl.Header, ID: id, TTL: ttl.GrantedTTL}, nil
}

// Revoke ends a lease and deletes its keys. It is repeated until it succeeds or ctx ends. It
// returns errs.ErrLeaseNotFound if the lease did not exist, except when an earlier attempt with a
// lost response may have revoked it.
func (c *Client) Revoke(ctx context.Context, id LeaseID) (*rpcpb.LeaseRevokeResponse, error) {
	req := &rpcpb.LeaseRevokeRequest{ID: int64(id)}
	k := call{method: services.Lease_LeaseRevoke_FullMethodName}
	resp, err := unary[rpcpb.LeaseRevokeResponse](ctx, c, k, req)
	if !errors.Is(err, ErrUnknownOutcome) || ctx.Err() != nil {
		return resp, err
	}
	k.idempotent = true
	resp, err = unary[rpcpb.LeaseRevokeResponse](ctx, c, k, req)
	if errors.Is(err, errs.ErrLeaseNotFound) {
		return &rpcpb.LeaseRevokeResponse{Header: new(rpcpb.ResponseHeader)}, nil
	}
	return resp, err
}

// TimeToLiveOption configures TimeToLive.
type TimeToLiveOption func(*rpcpb.LeaseTimeToLiveRequest)

// WithAttachedKeys adds the keys of the lease to the response.
func WithAttachedKeys() TimeToLiveOption {
	return func(r *rpcpb.LeaseTimeToLiveRequest) { r.Keys = true }
}

// WithName adds the name of the lease to the response, see [WithLeaseName].
func WithName() TimeToLiveOption {
	return func(r *rpcpb.LeaseTimeToLiveRequest) { r.WithName = true }
}

// TimeToLive returns the remaining and the granted time to live of a lease, in seconds. If the
// lease does not exist, the remaining time is -1 and there is no error.
func (c *Client) TimeToLive(ctx context.Context, id LeaseID, opts ...TimeToLiveOption) (*rpcpb.LeaseTimeToLiveResponse, error) {
	req := &rpcpb.LeaseTimeToLiveRequest{ID: int64(id)}
	for _, o := range opts {
		o(req)
	}
	k := call{method: services.Lease_LeaseTimeToLive_FullMethodName, idempotent: true}
	return unary[rpcpb.LeaseTimeToLiveResponse](ctx, c, k, req)
}

// Leases returns the leases that the member has which answers the call.
func (c *Client) Leases(ctx context.Context) (*rpcpb.LeaseLeasesResponse, error) {
	return c.listLeases(ctx, new(rpcpb.LeaseLeasesRequest))
}

func (c *Client) listLeases(ctx context.Context, req *rpcpb.LeaseLeasesRequest) (*rpcpb.LeaseLeasesResponse, error) {
	k := call{method: services.Lease_LeaseLeases_FullMethodName, idempotent: true}
	return unary[rpcpb.LeaseLeasesResponse](ctx, c, k, req)
}

// KeepAliveOnce renews a lease. It returns errs.ErrLeaseNotFound if the lease does not exist.
func (c *Client) KeepAliveOnce(ctx context.Context, id LeaseID) (*rpcpb.LeaseKeepAliveResponse, error) {
	req, resp := &rpcpb.LeaseKeepAliveRequest{ID: int64(id)}, new(rpcpb.LeaseKeepAliveResponse)
	k := call{method: services.Lease_LeaseKeepAlive_FullMethodName, idempotent: true, stream: renewOnce}
	sent := time.Now()
	if err := c.invoke(ctx, k, req, resp); err != nil {
		return nil, err
	}
	if resp.TTL <= 0 {
		return nil, errs.ErrLeaseNotFound
	}
	c.leases.granted.add(id, sent, resp.TTL)
	return resp, nil
}

// renewOnce sends one renewal over a stream of its own.
func renewOnce(ctx context.Context, conn grpc.ClientConnInterface, req, resp any) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // releases the stream
	s, err := conn.NewStream(ctx, &services.Lease_ServiceDesc.Streams[0], services.Lease_LeaseKeepAlive_FullMethodName)
	if err != nil {
		return err
	}
	if err := s.SendMsg(req); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := s.CloseSend(); err != nil {
		return err
	}
	return s.RecvMsg(resp)
}
