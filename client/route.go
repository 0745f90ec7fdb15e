package client

import (
	"context"
	"sync/atomic"

	"github.com/coordd/coordd/api/rpcpb"
)

// runLength is the number of consecutive calls that a busy client sends to one endpoint. In strict turns, each batch
// would have only a part of the calls that are ready.
const runLength = 256

// route chooses the endpoints for the small calls of a busy client, and for the release of a lock. A write at the
// leader needs no forwarding.
type route struct {
	leader atomic.Pointer[endpoint] // was the leader in its last response, or nil
	// last is the endpoint of the current run of reads, or nil.
	last  atomic.Pointer[endpoint]
	reads atomic.Uint32
}

// preferred returns the endpoint that a call should get if that is healthy, or nil if it takes its turn.
func (r *route) preferred(k call) *endpoint {
	e := r.leader.Load()
	if k.toLeader {
		return e
	}
	if k.write == nil {
		if e = r.last.Load(); e != nil && r.reads.Add(1)%runLength == 0 {
			r.last.Store(nil)
			return nil
		}
	}
	if e != nil && e.batcher.stream.Load() == nil {
		r.last.CompareAndSwap(e, nil)
		return nil
	}
	return e
}

// answered notes the response to a call of a batch.
func (r *route) answered(e *endpoint, k call, resp any) {
	if k.write != nil {
		r.learn(e, resp)
	}
}

// learn notes whether the response from an endpoint is the leader's. Responses of etcd name no leader.
func (r *route) learn(e *endpoint, resp any) {
	switch h := resp.(interface{ GetHeader() *rpcpb.ResponseHeader }).GetHeader(); {
	case h.GetLeaderId() == 0 || h.GetLeaderId() != h.GetMemberId():
		r.leader.CompareAndSwap(e, nil)
	case r.leader.Load() != e:
		r.leader.Store(e)
	}
}

// chosen notes that a read of a batch is sent to an endpoint.
func (r *route) chosen(e *endpoint, k call) {
	if k.write == nil && r.last.Load() == nil {
		r.last.Store(e)
	}
}

// endpointFor returns the endpoint for an attempt after a number of failures. The caller must release it.
func (c *Client) endpointFor(ctx context.Context, k call, failures int, tried []*endpoint) (*endpoint, error) {
	if (k.batchable || k.toLeader) && failures == 0 {
		if e := c.route.preferred(k); e != nil && c.pool.use(e) {
			return e, nil
		}
	}
	return c.pool.connected(ctx, tried...)
}
