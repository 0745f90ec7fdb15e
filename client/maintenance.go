package client

import (
	"context"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// at sends a call once to the endpoint with a name, or to any endpoint if the name is empty. If the
// client does not have the endpoint, at opens a connection for this call.
func (c *Client) at(ctx context.Context, name string, k call, req, resp any) error {
	e, done, err := c.endpointNamed(name)
	if err != nil {
		return err
	}
	defer done()
	for renewed := false; ; renewed = true {
		a := c.try(ctx, e, k, req, resp)
		if a.err == nil {
			return nil
		}
		if ended(ctx) {
			return c.contextError(ctx, k, e, a, nil)
		}
		v := c.decide(k, a)
		if !v.newToken || renewed {
			return callError(k, e, v)
		}
		c.tokens.expire(a.token)
	}
}

// endpointNamed returns an endpoint, and a function that releases it.
func (c *Client) endpointNamed(name string) (*endpoint, func(), error) {
	if name == "" {
		e, err := c.pool.pick(nil)
		return e, func() { c.pool.release(e) }, err
	}
	if e, ok := c.pool.named(name); ok {
		return e, func() { c.pool.release(e) }, nil
	}
	conn, err := c.opts.connect(name)
	if err != nil {
		return nil, nil, err
	}
	// Close only fails if the connection is already closed.
	return &endpoint{name: name, conn: conn, dialled: conn}, func() { _ = conn.Close() }, nil
}

// Status returns the status of the member at an endpoint: version, size, leader, Raft index and
// alarms. The member answers without asking others.
func (c *Client) Status(ctx context.Context, endpoint string) (*rpcpb.StatusResponse, error) {
	resp := new(rpcpb.StatusResponse)
	k := call{method: services.Maintenance_Status_FullMethodName, idempotent: true, local: true}
	if err := c.at(ctx, endpoint, k, new(rpcpb.StatusRequest), resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// Hash returns a hash of all data of the member at an endpoint.
func (c *Client) Hash(ctx context.Context, endpoint string) (*rpcpb.HashResponse, error) {
	resp := new(rpcpb.HashResponse)
	k := call{method: services.Maintenance_Hash_FullMethodName, idempotent: true, local: true}
	if err := c.at(ctx, endpoint, k, new(rpcpb.HashRequest), resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// HashKV returns a hash of the keys of the member at an endpoint, up to a revision or the current
// one if rev is 0. Members with the same compact revision return the same hash.
func (c *Client) HashKV(ctx context.Context, endpoint string, rev int64) (*rpcpb.HashKVResponse, error) {
	resp := new(rpcpb.HashKVResponse)
	k := call{method: services.Maintenance_HashKV_FullMethodName, idempotent: true, local: true}
	if err := c.at(ctx, endpoint, k, &rpcpb.HashKVRequest{Revision: rev}, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// Defragment makes the member at an endpoint return free space of its data file to the file system.
func (c *Client) Defragment(ctx context.Context, endpoint string) (*rpcpb.DefragmentResponse, error) {
	resp := new(rpcpb.DefragmentResponse)
	k := call{method: services.Maintenance_Defragment_FullMethodName, local: true}
	if err := c.at(ctx, endpoint, k, new(rpcpb.DefragmentRequest), resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// MoveLeader transfers the leadership to another member. The endpoint must be that of the leader:
// other members return errs.ErrNotLeader. If the endpoint is empty, the call goes to any endpoint.
func (c *Client) MoveLeader(ctx context.Context, endpoint string, to uint64) (*rpcpb.MoveLeaderResponse, error) {
	resp := new(rpcpb.MoveLeaderResponse)
	k := call{method: services.Maintenance_MoveLeader_FullMethodName}
	if err := c.at(ctx, endpoint, k, &rpcpb.MoveLeaderRequest{TargetID: to}, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// Downgrade validates, enables or cancels a downgrade of the cluster to the previous minor release. The
// version has the form X.Y, and is empty to cancel.
func (c *Client) Downgrade(ctx context.Context, action rpcpb.DowngradeRequest_DowngradeAction, version string) (*rpcpb.DowngradeResponse, error) {
	resp := new(rpcpb.DowngradeResponse)
	k := call{method: services.Maintenance_Downgrade_FullMethodName, idempotent: action != rpcpb.DowngradeRequest_ENABLE}
	if err := c.invoke(ctx, k, &rpcpb.DowngradeRequest{Action: action, Version: version}, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// Alarms returns the active alarms.
func (c *Client) Alarms(ctx context.Context) (*rpcpb.AlarmResponse, error) {
	return c.alarm(ctx, &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_GET})
}

// AlarmDisarm clears an alarm. If the member and the type are zero, it clears all active alarms.
// The response contains the cleared alarms.
func (c *Client) AlarmDisarm(ctx context.Context, which *rpcpb.AlarmMember) (*rpcpb.AlarmResponse, error) {
	if which.GetMemberID() != 0 || which.GetAlarm() != rpcpb.AlarmType_NONE {
		return c.alarm(ctx, &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_DEACTIVATE, MemberID: which.MemberID, Alarm: which.Alarm})
	}
	all, err := c.Alarms(ctx)
	if err != nil {
		return nil, err
	}
	done := &rpcpb.AlarmResponse{Header: all.Header}
	for _, a := range all.Alarms {
		one, err := c.AlarmDisarm(ctx, a)
		if err != nil {
			return nil, err
		}
		done.Header, done.Alarms = one.Header, append(done.Alarms, one.Alarms...)
	}
	return done, nil
}

func (c *Client) alarm(ctx context.Context, req *rpcpb.AlarmRequest) (*rpcpb.AlarmResponse, error) {
	resp := new(rpcpb.AlarmResponse)
	k := call{method: services.Maintenance_Alarm_FullMethodName, idempotent: true}
	if err := c.invoke(ctx, k, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}
