package client

// This file finds streams and calls that are stuck at one member behind an endpoint. The endpoint may be a load
// balancer that routes each call, and answers pings itself. The checks of health.go then reach the other members, and
// find nothing.
//
// So each stream or call has a watchdog, which knows when an answer is overdue. That alone proves nothing, because the
// only member or the whole cluster may be slow. The watchdog then asks for a canary call: a new call at the same
// endpoint. If that is served, and may have reached another member, the watchdog makes a trial: it sends a request of
// the same kind, while the first one stays open. Only if the trial is answered first does the watchdog end the work. So
// no work is lost when all members are slow.

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol"
)

// canaryAge is the time for which the watchdogs of an endpoint share a canary call, so that late calls add little load.
const canaryAge = 500 * time.Millisecond

// watchdog ends a stream or a call whose member has fallen silent.
type watchdog struct {
	// left returns the time until the next call of left, or at most 0 while an answer is overdue. It may ask the member
	// for a sign of life.
	left func(ctx context.Context) time.Duration
	// cheap means that a replacement loses no work, so the endpoint need not be known to have several members.
	cheap bool
	// blind means that no response had named a member of the endpoint when the work began. The members of all later
	// responses may then be others than its own. startWatchdog sets it.
	blind bool
	// trial, if set, sends a request like the overdue one as a new call, and reports whether that is answered in time.
	trial func(ctx context.Context) bool
	// end ends the work.
	end func(cause error)
}

// overdue is watchdog.left for work whose answer is overdue when the delay of startWatchdog has passed.
func overdue(context.Context) time.Duration { return 0 }

// startWatchdog runs a watchdog for work at an endpoint, after a delay, until ctx ends or the returned function is
// called.
func (c *Client) startWatchdog(ctx context.Context, e *endpoint, delay time.Duration, s watchdog) (stop func()) {
	s.blind = e.members.unknown()
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(delay, func() { // most calls end before, and need no goroutine
		c.start(func() {
			defer context.AfterFunc(c.ctx, cancel)()
			if c.awaitSilence(ctx, e, s) {
				c.opts.log.Debug("replacing a silent stream or call")
				s.end(errSilent)
			}
		})
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// awaitSilence waits until the work of a watchdog should be replaced. It reports false if ctx ends first.
func (c *Client) awaitSilence(ctx context.Context, e *endpoint, s watchdog) bool {
	for pause := probeFirst; ctx.Err() == nil; {
		wait := s.left(ctx)
		begin := time.Now()
		if wait > 0 {
			pause = probeFirst
		} else if c.findsBetter(ctx, e, s) {
			// The canary call may only mean that a stall of the whole cluster, or of this process, has just ended.
			if clock.Sleep(ctx, protocol.ProbeMargin) == nil && s.left(ctx) <= 0 {
				return true
			}
		} else {
			wait = pause - time.Since(begin)
			pause = min(2*pause, checkTimeout)
		}
		_ = clock.Sleep(ctx, wait) // the loop ends with ctx
	}
	return false
}

// findsBetter reports whether a new call at an endpoint does better than the overdue work of a watchdog.
func (c *Client) findsBetter(ctx context.Context, e *endpoint, s watchdog) bool {
	switch {
	case s.trial == nil:
		return c.promisesMore(ctx, e, s)
	case s.cheap && e.members.several.Load():
		// After a canary call and a trial, round robin over three members would lead the new stream back to the first one.
		return s.trial(ctx)
	}
	return c.promisesMore(ctx, e, s) && s.trial(ctx)
}

// streamTrial sends one request over a new stream, and reports whether it is answered within probeTimeout.
func (c *Client) streamTrial(ctx context.Context, e *endpoint, k call, d *grpc.StreamDesc, req, resp any) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ctx, err := c.outgoing(ctx, k)
	if err != nil {
		return false
	}
	s, err := e.conn.NewStream(ctx, d, k.method)
	if err != nil {
		return false
	}
	if e.dialled != nil {
		_ = s.Context() // see openStream
	}
	_ = s.SendMsg(req) // RecvMsg returns the error of the stream
	return c.answered(attempt{err: s.RecvMsg(resp), sent: true})
}

// answered reports whether a trial has got a response, or an error that a second one would also get.
func (c *Client) answered(a attempt) bool {
	if a.err == nil {
		return true
	}
	v := c.decide(call{idempotent: true}, a)
	return !interrupted(a.err) && !v.retry && !v.elsewhere
}

// promisesMore reports whether an endpoint serves new calls, and may lead them to another member than that of
// the work of a watchdog.
func (c *Client) promisesMore(ctx context.Context, e *endpoint, s watchdog) bool {
	w := c.canary(ctx, e)
	return w.served && (e.members.several.Load() || s.cheap && (s.blind || w.member == 0))
}

// canary is the result of a probe for watchdogs.
type canary struct {
	served bool
	member uint64 // 0 if the response names none, as a refusal does
	ended  time.Time
}

// canary probes an endpoint, unless that has just been done. The probe has the token, because a refusal names no
// member.
func (c *Client) canary(ctx context.Context, e *endpoint) canary {
	var w canary
	select {
	case w = <-e.members.canary:
		defer func() { e.members.canary <- w }()
	case <-ctx.Done():
		return w
	}
	if time.Since(w.ended) < canaryAge {
		return w
	}
	if c.tokens != nil {
		if token := c.tokens.value.Load(); token != nil && *token != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, protocol.Token, *token)
		}
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if member, err := c.sendProbe(limited, e, true); ctx.Err() == nil {
		routed := status.Code(err) != codes.Unimplemented // otherwise a proxy has answered
		w = canary{routed && healthOf(limited, err) == healthy, member, time.Now()}
	}
	return w
}

// members is what responses have shown of the members behind an endpoint.
type members struct {
	first   atomic.Uint64 // the id of the first member that has responded, or 0
	several atomic.Bool   // another one has responded, too
	// canary holds the last canary call. A watchdog takes it out while it probes.
	canary chan canary
}

// unknown reports whether no response has named a member yet.
func (m *members) unknown() bool { return m.first.Load() == 0 }

// note records the member that a response names, if any.
func (m *members) note(resp any) {
	r, ok := resp.(interface{ GetHeader() *rpcpb.ResponseHeader })
	if !ok || m.several.Load() {
		return
	}
	id := r.GetHeader().GetMemberId()
	if id == 0 || m.first.Load() == id {
		return
	}
	if m.first.CompareAndSwap(0, id); m.first.Load() != id {
		m.several.Store(true)
	}
}
