package client

import (
	"context"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// MemberListOption configures MemberList.
type MemberListOption func(*rpcpb.MemberListRequest)

// FromOneMember makes one member answer from its own state, without asking the leader.
func FromOneMember() MemberListOption {
	return func(r *rpcpb.MemberListRequest) { r.Linearizable = false }
}

// MemberList returns the members of the cluster, ordered by id. A member that has never started has
// no name.
func (c *Client) MemberList(ctx context.Context, opts ...MemberListOption) (*rpcpb.MemberListResponse, error) {
	req := &rpcpb.MemberListRequest{Linearizable: true}
	for _, o := range opts {
		o(req)
	}
	k := call{method: services.Cluster_MemberList_FullMethodName, idempotent: true, local: !req.Linearizable}
	return unary[rpcpb.MemberListResponse](ctx, c, k, req)
}

// MemberAdd adds a voting member with these peer URLs. The request is sent at most once; see
// ErrUnknownOutcome.
func (c *Client) MemberAdd(ctx context.Context, peerURLs ...string) (*rpcpb.MemberAddResponse, error) {
	return c.memberAdd(ctx, &rpcpb.MemberAddRequest{PeerURLs: peerURLs})
}

// MemberAddAsLearner adds a learner, which does not vote until MemberPromote.
func (c *Client) MemberAddAsLearner(ctx context.Context, peerURLs ...string) (*rpcpb.MemberAddResponse, error) {
	return c.memberAdd(ctx, &rpcpb.MemberAddRequest{PeerURLs: peerURLs, IsLearner: true})
}

// MemberAddAsReplica adds a replica: a learner that serves clients. A member that has no replicas, such as one of
// etcd, adds a plain learner, so check IsReplica of the new member.
func (c *Client) MemberAddAsReplica(ctx context.Context, peerURLs ...string) (*rpcpb.MemberAddResponse, error) {
	return c.memberAdd(ctx, &rpcpb.MemberAddRequest{PeerURLs: peerURLs, IsLearner: true, IsReplica: true})
}

func (c *Client) memberAdd(ctx context.Context, req *rpcpb.MemberAddRequest) (*rpcpb.MemberAddResponse, error) {
	return unary[rpcpb.MemberAddResponse](ctx, c, call{method: services.Cluster_MemberAdd_FullMethodName}, req)
}

// MemberRemove removes a member. Its id cannot be used again.
func (c *Client) MemberRemove(ctx context.Context, id uint64) (*rpcpb.MemberRemoveResponse, error) {
	req := &rpcpb.MemberRemoveRequest{ID: id}
	return unary[rpcpb.MemberRemoveResponse](ctx, c, call{method: services.Cluster_MemberRemove_FullMethodName}, req)
}

// MemberUpdate replaces the peer URLs of a member.
func (c *Client) MemberUpdate(ctx context.Context, id uint64, peerURLs ...string) (*rpcpb.MemberUpdateResponse, error) {
	req := &rpcpb.MemberUpdateRequest{ID: id, PeerURLs: peerURLs}
	return unary[rpcpb.MemberUpdateResponse](ctx, c, call{method: services.Cluster_MemberUpdate_FullMethodName}, req)
}

// MemberPromote makes a learner a voting member. The learner must have caught up with the leader.
func (c *Client) MemberPromote(ctx context.Context, id uint64) (*rpcpb.MemberPromoteResponse, error) {
	req := &rpcpb.MemberPromoteRequest{ID: id}
	return unary[rpcpb.MemberPromoteResponse](ctx, c, call{method: services.Cluster_MemberPromote_FullMethodName}, req)
}
