package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/base/protocol"
)

// queued is a request that waits for a lock or an election.
type queued interface {
	GetName() []byte
	GetLease() int64
}

// withLease returns a request that waits in a queue if it has a lease, and otherwise nil.
func withLease(req any) queued {
	if r, ok := req.(queued); ok && r.GetLease() != 0 {
		return r
	}
	return nil
}

// lockSentry returns the sentry of a request with a lease. A waiter gets no messages and cannot ask its member for any.
// So its answer is overdue if other calls show that it has no reason to wait.
func (c *Client) lockSentry(e *endpoint, k call, r queued, end func(error)) sentry {
	due := false // the last look has found no reason to wait
	left := func(ctx context.Context) time.Duration {
		if !e.members.several.Load() && c.pool.size() < 2 { // otherwise the checks of the pool find the members
			c.witness(ctx, e)
		}
		wasDue := due
		switch due = e.members.several.Load() && c.waitIsOver(ctx, e, k, r); {
		case !due:
			return c.opts.keepAliveTime
		case !wasDue:
			return checkTimeout // the answer may be on its way
		}
		return 0
	}
	return sentry{left: left, end: end}
}

// waitIsOver reports whether the lease of a request certainly holds the lock, or has no key in its queue. It reports false
// unless an offer proves that a second request would keep the key; see tryWaiting.
func (c *Client) waitIsOver(ctx context.Context, e *endpoint, k call, r queued) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if o, err := offerOf(&limit{ctx: ctx}, e); err != nil || o.origin == 0 {
		return false
	}
	ask := func(method string, req, resp any) bool {
		a := c.try(ctx, e, call{method: method, idempotent: true, bare: k.bare}, req, resp)
		if a.err != nil && c.decide(k, a).newToken && !k.bare {
			c.tokens.expire(a.token)
		}
		return a.err == nil
	}
	key, own := fmt.Appendf(nil, "%s/%x", r.GetName(), r.GetLease()), new(rpcpb.RangeResponse)
	if !ask(services.KV_Range_FullMethodName, &rpcpb.RangeRequest{Key: key, CountOnly: true}, own) {
		return false
	}
	if own.Count == 0 {
		return true
	}
	list := new(coorddpb.ListLocksResponse)
	return ask(services.Locks_List_FullMethodName, &coorddpb.ListLocksRequest{Name: r.GetName(), Limit: 1}, list) &&
		slices.ContainsFunc(list.Holders, func(h *coorddpb.LockEntry) bool { return h.GetLease() == r.GetLease() })
}

// holdState is what the last message of a Hold stream has said.
type holdState struct {
	waiter *lockpb.LockRequest // has the name and the lease; nil before the first message
	// promised is the remaining TTL, in which the member sends several more messages. It is 0 for most waiters.
	promised time.Duration
}

func (h *holdState) set(m *coorddpb.HoldResponse) {
	name, _ := protocol.LockName(m.GetKey(), m.GetLease())
	h.waiter = &lockpb.LockRequest{Name: slices.Clone(name), Lease: m.GetLease()}
	h.promised = time.Duration(m.GetRemainingTtlMs()) * time.Millisecond
}

// guardHold runs a sentry for the next message of a Hold stream. The end of the stream may release the lock, so a holder
// keeps it for all the time that was promised.
func (s *poolStream) guardHold() (stop func()) {
	c, late := s.p.c, sentry{left: overdue, end: s.cancel}
	switch {
	case s.hold.waiter == nil:
		return c.guard(s.ctx, s.e, largeFactor*c.opts.retry.PerTry, late)
	case s.hold.promised > 0:
		return c.guard(s.ctx, s.e, max(s.hold.promised, checkTimeout), late)
	}
	return c.guard(s.ctx, s.e, c.opts.keepAliveTime, c.lockSentry(s.e, call{bare: true}, s.hold.waiter, s.cancel))
}
