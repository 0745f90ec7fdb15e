package client

// This file finds out which endpoints to avoid. A late call proves nothing: it may be large, or the
// whole cluster may be slow. So lateness (wait.go) only starts a check, which sends the same probe
// to that endpoint and to an alternative. Work leaves an endpoint only if the alternative is clearly better.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol"
)

// health is the result of a probe, from the best to the worst.
type health uint8

const (
	healthy    health = iota
	limited           // refuses the probe because of a limit, which proves nothing
	notServing        // responds, but has no leader or is a learner
	silent            // does not respond
)

// setAside makes new work avoid an endpoint that has failed, until it serves a probe. It does
// nothing if the client has no other endpoint.
func (p *pool) setAside(e *endpoint, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasAlternativeLocked(e) {
		p.updateLocked(e, e.failed(time.Now()), cause)
	}
}

// hasAlternativeLocked reports whether the pool has e and another endpoint. Otherwise e is not judged.
func (p *pool) hasAlternativeLocked(e *endpoint) bool { return !e.removed && len(p.eps) > 1 }

// updateLocked sets the standing of an endpoint. cause is for the log, if that sets the endpoint aside.
func (p *pool) updateLocked(e *endpoint, next standing, cause error) {
	was := e.aside
	if e.standing = next; e.aside && !was {
		p.opts.log.Info("avoiding an unhealthy endpoint", zap.String("endpoint", e.name), zap.Error(cause))
		p.armLocked(e, e.probeAt)
	} else if was && !e.aside {
		p.opts.log.Info("endpoint is healthy again", zap.String("endpoint", e.name))
	}
}

// check probes an endpoint, and updates its standing. It asks an alternative only if work is waiting.
func (p *pool) check(e *endpoint, waiting bool) {
	begin := time.Now()
	var serves bool
	if waiting {
		serves = p.compare(e)
	} else {
		serves = p.probeOnce(e.ctx, e, true) == healthy
	}
	if e.ctx.Err() != nil {
		return
	}
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	late := slices.ContainsFunc(e.waits, func(w *wait) bool { return !w.stream && w.due.Before(now) })
	p.updateLocked(e, e.afterCheck(begin, now, p.usual, serves, late), nil)
	p.weary = p.weary || e.rest > longestRest
	for _, w := range e.waits {
		w.checkedLocked(now)
	}
	p.reviewLocked(e)
}

// refreshLocked ends the long pauses between checks, because the cluster serves calls again.
func (p *pool) refreshLocked() {
	p.weary = false
	for _, e := range p.eps {
		e.rest = protocol.ProbeMargin
		p.reviewLocked(e)
	}
}

// compare probes an endpoint, and reports whether it serves. It moves work away as soon as an alternative
// proves to be better.
func (p *pool) compare(e *endpoint) bool {
	ctx, cancel := context.WithTimeout(e.ctx, checkTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var winner *endpoint
	var heard bool
	wg.Go(func() {
		if winner, heard = p.challenge(ctx, e); winner != nil {
			p.demote(e, winner, errSlow)
		}
	})
	found := p.probe(ctx, e, true)
	for found >= notServing && clock.Sleep(ctx, 2*probeFirst) == nil {
		found = min(found, p.probe(ctx, e, true)) // the last one may have had no time
	}
	cancel()
	wg.Wait()
	if e.ctx.Err() != nil {
		return false
	}
	if found == silent && winner != nil {
		p.demote(e, nil, errStuck)
	}
	// Without a quorum no alternative wins, but one that responds is still better than a dead endpoint.
	if found == notServing && winner != nil || found >= notServing && heard && p.probeOnce(e.ctx, e, false) == silent {
		p.demote(e, nil, errSilent)
	}
	return found == healthy
}

// challenge probes alternatives of e until ctx ends, or one is clearly quicker than the probe of e, which
// has just begun. heard reports whether any alternative responded. A winner must serve twice: its first
// response may only mean that a stall of the whole cluster, or of this process, has just ended.
func (p *pool) challenge(ctx context.Context, e *endpoint) (winner *endpoint, heard bool) {
	begin := time.Now()
	alternative, served := p.alternative(e, nil), false
	for pause := protocol.ProbeMargin / 2; alternative != nil && clock.Sleep(ctx, pause) == nil; {
		sent := time.Now()
		found := p.probeOnce(ctx, alternative, true)
		heard = heard || found != silent
		switch {
		case found != healthy:
			alternative, served, pause = p.alternative(e, alternative), false, 2*pause
		case served && ctx.Err() == nil && protocol.Slow(time.Since(begin), time.Since(sent), protocol.ProbeMargin):
			return alternative, true
		default:
			served, pause = true, protocol.ProbeMargin*2/3
		}
	}
	return nil, heard
}

// demote sets an endpoint aside, and moves the work that may leave for a cause. The winner,
// if not nil, takes turns from now on, so slowness never sets all endpoints aside.
func (p *pool) demote(e, winner *endpoint, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasAlternativeLocked(e) {
		return
	}
	if winner != nil {
		p.updateLocked(winner, winner.admitted(time.Now()), nil)
	}
	p.updateLocked(e, e.demoted(time.Now()), cause)
	p.moveLocked(e, cause)
}

// probeOnce sends a probe with the time limit probeTimeout.
func (p *pool) probeOnce(ctx context.Context, e *endpoint, linearizable bool) health {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return p.probe(ctx, e, linearizable)
}

// probe reads the list of members. For a linearizable read, the member must reach the leader and
// apply all committed entries. A probe has no token: coordd and etcd refuse a stranger only after
// that wait, but an expired token may be refused at once.
func (c *Client) probe(ctx context.Context, e *endpoint, linearizable bool) health {
	_, err := c.sendProbe(ctx, e, linearizable)
	return healthOf(ctx, err)
}

// sendProbe sends a probe, and returns the id of the member that has responded, or 0.
func (c *Client) sendProbe(ctx context.Context, e *endpoint, linearizable bool) (member uint64, _ error) {
	ctx, _ = c.outgoing(ctx, call{anonymous: true, local: !linearizable}) // only a login can fail
	req, resp := &rpcpb.MemberListRequest{Linearizable: linearizable}, new(rpcpb.MemberListResponse)
	err := e.conn.Invoke(ctx, services.Cluster_MemberList_FullMethodName, req, resp, grpc.WaitForReady(true))
	e.members.note(resp)
	return resp.GetHeader().GetMemberId(), err
}

// healthOf returns the result of a probe from its context and its error.
func healthOf(ctx context.Context, err error) health {
	if passed(ctx) {
		return silent
	}
	if known, ok := errors.AsType[*errs.Error](grpcerr.FromStatus(err)); ok && (known.Kind() == errs.Unavailable || known == errs.ErrNotSupportedForLearner) {
		return notServing
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return silent
	case codes.ResourceExhausted:
		return limited
	case codes.Internal, codes.Unknown: // for example, a proxy responds with HTTP 500
		return notServing
	}
	return healthy
}
