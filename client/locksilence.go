package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/kvpb"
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
	q := &queueLook{c: c, e: e, k: k, r: r}
	blind := e.members.unknown()
	othersReachable := func() bool { return blind || e.members.several.Load() }
	left := func(ctx context.Context) time.Duration {
		if !othersReachable() && c.pool.size() < 2 { // otherwise the checks of the pool find the members
			c.witness(ctx, e)
		}
		wasDue := due
		switch due = othersReachable() && q.waitIsOver(ctx); {
		case !due:
			return c.opts.keepAliveTime
		case !wasDue:
			return checkTimeout // the answer may be on its way
		}
		return 0
	}
	return sentry{cheap: true, left: left, end: end} // a second request keeps the place in the queue
}

// waitersPerLook is the number of waiters that a look may read on average.
const waitersPerLook = 8

// queueLook has the reads with which the sentry of a request looks at its queue.
//
// Only a list of the whole queue shows who holds the lock. In a long queue, a look first reads the key just ahead
// instead. While that exists, an exclusive lock cannot be held. Other locks can, so lists only become rarer.
type queueLook struct {
	c *Client
	e *endpoint
	k call
	r queued

	ahead *kvpb.KeyValue // the key just ahead at the last list, or nil
	skips int64          // the number of looks that need no list while ahead exists
}

// waitIsOver reports whether the lease of a request certainly holds the lock, or has no key in its queue. It reports
// false unless an offer proves that a second request would keep the key; see tryWaiting.
func (q *queueLook) waitIsOver(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if o, err := offerOf(&limit{ctx: ctx}, q.e); err != nil || o.origin == 0 {
		return false
	}
	prefix := string(q.r.GetName()) + "/"
	own, ok := q.first(ctx, newRange(fmt.Sprintf("%s%x", prefix, q.r.GetLease()), nil))
	if own == nil {
		return ok
	}
	if q.skips--; q.skips >= 0 && q.ahead != nil {
		kv, ok := q.first(ctx, &rpcpb.RangeRequest{Key: q.ahead.Key})
		if !ok || kv.GetCreateRevision() == q.ahead.CreateRevision {
			return false
		}
	}
	list := new(coorddpb.ListLocksResponse)
	request := &coorddpb.ListLocksRequest{Name: q.r.GetName(), Limit: 1, MaxHolders: 1}
	if !q.ask(ctx, services.Locks_List_FullMethodName, request, list) {
		return false
	}
	if len(list.Waiters) == 0 || list.Waiters[0].FencingToken > own.CreateRevision { // no key overtakes another
		return true
	}
	if q.skips = list.Waiting / waitersPerLook; q.skips > 0 {
		last := newRange(prefix, []GetOption{WithPrefix()})
		last.MaxCreateRevision = own.CreateRevision - 1
		last.SortTarget = SortByCreateRevision
		last.SortOrder = SortDescend
		q.ahead, _ = q.first(ctx, last)
	}
	return false
}

// first returns the first key of a read without its value, or nil. ok is false after an error.
func (q *queueLook) first(ctx context.Context, req *rpcpb.RangeRequest) (_ *kvpb.KeyValue, ok bool) {
	req.Limit = 1
	req.KeysOnly = true
	resp := new(rpcpb.RangeResponse)
	if ok = q.ask(ctx, services.KV_Range_FullMethodName, req, resp); !ok || len(resp.Kvs) == 0 {
		return nil, ok
	}
	return resp.Kvs[0], true
}

// ask sends a read once, and reports whether it has succeeded.
func (q *queueLook) ask(ctx context.Context, method string, req, resp any) bool {
	a := q.c.try(ctx, q.e, call{method: method, idempotent: true, bare: q.k.bare}, req, resp)
	if a.err != nil && q.c.decide(q.k, a).newToken && !q.k.bare {
		q.c.tokens.expire(a.token)
	}
	return a.err == nil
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

// guardHold runs a sentry for the next message of a Hold stream. The end of the stream may release the lock, so a
// holder keeps it for all the time that was promised.
func (s *poolStream) guardHold() (stop func()) {
	c, late := s.p.c, sentry{left: overdue, end: s.cancel}
	switch {
	case s.hold.waiter == nil:
		late.cheap = true // nothing has been promised yet
		return c.guard(s.ctx, s.e, largeFactor*c.opts.retry.PerTry, late)
	case s.hold.promised > 0:
		return c.guard(s.ctx, s.e, max(s.hold.promised, checkTimeout), late)
	}
	return c.guard(s.ctx, s.e, c.opts.keepAliveTime, c.lockSentry(s.e, call{bare: true}, s.hold.waiter, s.cancel))
}
