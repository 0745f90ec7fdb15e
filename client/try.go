package client

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol"
)

// lingerTime is the time for which the request for a lock stays open after its call has moved.
const lingerTime = 10 * time.Second

// errMoved is the error of an attempt that the pool has ended.
var errMoved = status.Error(codes.Unavailable, "the endpoint did not respond in time, but another one does")

// errAbandoned is the error of an attempt that its watchdog has ended.
var errAbandoned = status.Error(codes.Unavailable, "a member behind the endpoint did not respond in time, but another one does")

// largeFactor multiplies RetryPolicy.PerTry for a watchdog whose work may take long at a healthy member.
const largeFactor = 8

// limit is the context and the time limit of an attempt. A call in a batch needs no timer of its
// own, so a context with the limit is made only on demand.
type limit struct {
	ctx    context.Context
	until  time.Time          // zero if there is no limit
	cancel context.CancelFunc // nil unless ctx has the limit
	pool   *pool
	wait   *wait // nil if the pool does not know of the attempt
	// watchdog, if set, returns a context that a watchdog may end, in place of a time limit.
	watchdog func(context.Context) (context.Context, context.CancelFunc)
}

// context returns a context that ends at the limit, or with a move. The owner must call release.
func (l *limit) context() context.Context {
	if l.cancel == nil && l.watchdog != nil {
		l.ctx, l.cancel = l.watchdog(l.ctx)
	}
	if l.cancel == nil && !l.until.IsZero() {
		ctx, cancel := context.WithDeadline(l.ctx, l.until)
		l.ctx = ctx
		l.cancel = cancel
		l.pool.bind(l.wait, func(error) { cancel() })
	}
	return l.ctx
}

func (l *limit) release() {
	if l.cancel != nil {
		l.cancel()
	}
}

// try sends a call once, and waits for the response however long that takes.
func (c *Client) try(ctx context.Context, e *endpoint, k call, req, resp any) attempt {
	l := limit{ctx: ctx}
	var a attempt
	if k.write != nil {
		a.err = c.prepare(&l, e, k.write)
	}
	if a.err == nil {
		a = c.send(&l, e, k, req, resp)
	}
	a.connects = e.dialled != nil
	return a
}

// tryNext makes the attempt after a number of failures. It ends the attempt early if that is safe,
// and another endpoint promises more.
func (c *Client) tryNext(ctx context.Context, e *endpoint, k call, req, resp any, failures int) attempt {
	n := c.pool.size()
	if n < 2 {
		return c.tryAlone(ctx, e, k, req, resp, failures)
	}
	last := failures+1 == c.opts.retry.MaxAttempts
	moves, bound := c.terms(k, req, failures, n)
	if k.write != nil {
		prepare := func(l *limit) attempt { return attempt{err: c.prepare(l, e, k.write)} }
		if o := e.offer.Load(); o != nil && time.Now().Before(o.until) {
			c.setID(k.write, o)
		} else if a := c.watched(ctx, e, moves, bound, false, prepare); a.err != nil {
			return a
		}
		if k.write.id == nil {
			moves, bound = never, 0 // it cannot be repeated
		}
	}
	if moves != ifSlow && !k.local && !last && !c.pool.vet(ctx, e) {
		return attempt{err: errMoved, connects: true}
	}
	if k.waits {
		return c.tryWaiting(ctx, e, k, req, resp, c.opts.retry.perTry(failures, n))
	}
	return c.watched(ctx, e, moves, bound, !k.local, func(l *limit) attempt { return c.send(l, e, k, req, resp) })
}

// tryAlone is tryNext at the only endpoint. An attempt has no time limit there, but one that can be repeated has a
// watchdog.
func (c *Client) tryAlone(ctx context.Context, e *endpoint, k call, req, resp any, failures int) attempt {
	if failures+1 == c.opts.retry.MaxAttempts || e.dialled == nil {
		return c.try(ctx, e, k, req, resp)
	}
	if k.waits && withLease(req) != nil {
		return c.tryWaiting(ctx, e, k, req, resp, 0)
	}
	if _, locks := req.(queued); locks { // a second request would have another session, or endanger the key at etcd
		return c.try(ctx, e, k, req, resp)
	}
	_, patience := c.terms(k, req, failures, 1)
	if _, kv := protocol.BatchMethodOf(k.method); k.stream == nil && !(kv && small(req, true)) {
		patience *= largeFactor
		if _, limited := ctx.Deadline(); limited { // it ends anyway, and may be too expensive to run twice
			patience = 0
		}
	}
	if k.write != nil {
		if o := e.offer.Load(); o != nil && time.Now().Before(o.until) {
			c.setID(k.write, o)
		} else if a := c.prepareWithWatchdog(ctx, e, k.write, patience); a.err != nil {
			return a
		}
		if k.write.id == nil {
			patience = 0 // it cannot be repeated
		}
	}
	return c.sendWithWatchdog(ctx, e, k, req, resp, patience)
}

// terms returns when the attempt after a number of failures moves, and its time limit or 0.
func (c *Client) terms(k call, req any, failures, endpoints int) (mobility, time.Duration) {
	last := failures+1 == c.opts.retry.MaxAttempts
	if k.waits || !k.idempotent && (k.write == nil || last) {
		return never, 0
	}
	bound := c.opts.retry.perTry(failures, endpoints)
	if last {
		return never, bound
	}
	if c.pool.budget.spent() {
		bound *= spentFactor
	}
	// A large read moves only once, because it may be the reason why its endpoint is slow.
	if k.batchable || k.write != nil && small(req, true) || k.write == nil && failures == 0 && reads(req) {
		return ifSlow, bound
	}
	return ifFailed, bound
}

// watched runs send as a wait at an endpoint. proves means that a success needs the leader.
func (c *Client) watched(ctx context.Context, e *endpoint, moves mobility, bound time.Duration, proves bool, send func(*limit) attempt) attempt {
	both := &struct { // one allocation
		limit
		w wait
	}{w: wait{
		moves:   moves,
		since:   time.Now(),
		longest: maxLateAfter,
		wake:    make(chan bool, 1),
	}}
	l, w := &both.limit, &both.w
	*l = limit{ctx: ctx, pool: c.pool, wait: w}
	defer l.release()
	if bound > 0 {
		l.until = w.since.Add(bound)
	}
	c.pool.enter(e, w)
	a := send(l)
	c.pool.leave(e, w, proves && a.err == nil)
	a.connects = e.dialled != nil
	switch {
	case a.err == nil, ctx.Err() != nil:
	case w.cause != nil && interrupted(a.err):
		a.err = errMoved
	case bound > 0 && passed(l.context()):
		a.timedOut = true
		c.pool.budget.charge()
	}
	return a
}

// interrupted reports whether err is the end of a context, rather than a response.
func interrupted(err error) bool {
	code := status.FromContextError(err).Code()
	if code == codes.Unknown {
		code = status.Code(err)
	}
	return code == codes.Canceled || code == codes.DeadlineExceeded
}

// tryWaiting makes an attempt of a call that waits in a queue. The attempt ends if its member has
// failed, since that member would never learn that the wait is over. A member deletes the key of a
// canceled request. So the request stays open until the next one has had time to adopt the key.
//
// etcd also deletes an adopted key, whose owner may hold the lock by then. So unless an offer proves
// that the member is coordd, the request moves only if it must, and ends before the next one begins.
// bound is the time limit for getting the offer, or 0 if there is no other endpoint to move to.
func (c *Client) tryWaiting(ctx context.Context, e *endpoint, k call, req, resp any, bound time.Duration) attempt {
	// Without a lease, the next request has another key, and would wait behind this one.
	moves, lingers := ifFailed, false
	r := withLease(req)
	if bound == 0 { // endpoints may be added later, but there is no offer
		moves = never
	} else if r != nil {
		ask := func(l *limit) attempt {
			o, err := c.offerOf(l, e)
			lingers = err == nil && o.origin != 0
			return attempt{err: err}
		}
		if a := c.watched(ctx, e, ifFailed, bound, false, ask); a.err != nil {
			return a
		}
		if !lingers {
			moves = ifGone
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	now, longest := time.Now(), min(lockCheckInterval, c.opts.idleChecks)
	w := &wait{
		moves:   moves,
		wake:    make(chan bool, 1),
		since:   now,
		due:     now.Add(min(streamCheckDelay, longest)),
		longest: longest,
	}
	c.pool.enter(e, w)
	defer c.pool.leave(e, w, false)
	// The request may outlive this call, so it has its own messages.
	in, out := proto.Clone(req.(proto.Message)), resp.(proto.Message).ProtoReflect().New().Interface()
	done := make(chan attempt, 1)
	request := func() {
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)() // Close leaves a removed endpoint connected
		done <- c.try(ctx, e, k, in, out)
	}
	if !c.start(request) {
		cancel()
		return attempt{err: ErrClosed}
	}
	abandoned := make(chan struct{})
	if r != nil {
		defer c.startWatchdog(ctx, e, c.opts.keepAliveTime, c.lockWatchdog(e, k, r, func(error) { close(abandoned) }))()
	}
	failure := errMoved
	select {
	case a := <-done:
		proto.Reset(resp.(proto.Message))
		proto.Merge(resp.(proto.Message), out)
		return a
	case <-w.wake:
	case <-abandoned:
		failure = errAbandoned
		lingers = true // the watchdog has seen an offer
	}
	linger := func() {
		_ = clock.Sleep(ctx, lingerTime) // ends early with the request
		cancel()
	}
	if !lingers || !c.start(linger) {
		cancel()
	}
	return attempt{err: failure, sent: true, connects: true}
}
