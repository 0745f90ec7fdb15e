package client

// This file decides which endpoints to avoid. A late call proves nothing: it may be large, or the
// whole cluster may be slow. So lateness (wait.go) only starts a check, which sends the same probe
// to that endpoint and to a rival. Work leaves an endpoint only if the rival is clearly better.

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
	"github.com/coordd/coordd/pkg/backoff"
)

const (
	// An endpoint is slow if its probe takes slowFactor times as long as that of a rival, and
	// slowMargin more. It has failed if it serves no probe within checkTimeout.
	slowFactor   = 4
	slowMargin   = 50 * time.Millisecond
	checkTimeout = 2 * time.Second
	probeTimeout = time.Second

	// probeFirst and probeLongest bound the time between probes of an endpoint that is set aside.
	probeFirst   = 250 * time.Millisecond
	probeLongest = 5 * time.Second
	// longestRest bounds the pause after a check. wearyRest does so while even probes take
	// long at all endpoints, as in an overload or without a quorum.
	longestRest = time.Second
	wearyRest   = 16 * time.Second

	// A slow endpoint returns after firstProbation quick probes in a row. That number doubles, up
	// to longestProbation, if the endpoint is slow again within relapseTime.
	firstProbation   = 4
	longestProbation = 32
	relapseTime      = time.Minute
)

// health is the result of a probe, from the best to the worst.
type health uint8

const (
	healthy    health = iota
	limited           // refuses the probe because of a limit, which proves nothing
	notServing        // responds, but has no leader or is a learner
	silent            // does not respond
)

// standing is what the checks have found out about an endpoint. pool.mu guards it.
type standing struct {
	aside     bool          // the endpoint gets work only if there is no other
	owed      int           // number of quick probes until a slow endpoint returns
	probation int           // the value of owed after a probe that was not quick
	returned  time.Time     // end of the last probation
	pause     time.Duration // between probes while it is set aside
	probeAt   time.Time     // of the next such probe

	checking bool
	checked  time.Time     // end of the last check
	rest     time.Duration // from checked to the earliest next check
	served   time.Time     // start of the last call that needed the leader and was not late
}

// setAside makes new work avoid an endpoint that has failed, until it serves a probe. It does
// nothing if the client has no other endpoint.
func (p *pool) setAside(e *endpoint, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setAsideLocked(e, cause)
}

func (p *pool) setAsideLocked(e *endpoint, cause error) {
	if e.removed || e.aside || len(p.eps) < 2 {
		return
	}
	e.aside, e.pause, e.probeAt = true, probeFirst, time.Now().Add(probeFirst)
	p.opts.log.Info("endpoint set aside", zap.String("endpoint", e.name), zap.Error(cause))
	p.armLocked(e, e.probeAt)
}

// admitLocked gives an endpoint its turns again.
func (p *pool) admitLocked(e *endpoint) {
	if e.aside {
		e.aside, e.owed, e.returned = false, 0, time.Now()
		p.opts.log.Info("endpoint is healthy again", zap.String("endpoint", e.name))
	}
}

// check probes an endpoint, and updates its standing. It asks a rival only if work is waiting.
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
	switch {
	case !e.aside:
	case serves && (e.owed == 0 || now.Sub(begin) < p.patienceLocked()):
		e.pause = probeFirst
		if e.owed--; e.owed <= 0 {
			p.admitLocked(e)
		}
	default:
		e.pause = min(2*e.pause, probeLongest)
		if e.owed > 0 {
			e.owed = e.probation
		}
	}
	e.rest = e.nextRestLocked(begin, now)
	p.weary = p.weary || e.rest > longestRest
	e.checking, e.checked, e.probeAt = false, now, now.Add(e.pause)
	for _, w := range e.waits {
		w.checkedLocked(now)
	}
	p.reviewLocked(e)
}

// nextRestLocked returns the pause after a check. It doubles while checks follow each other closely
// and calls stay late, so that probes add little to the load.
func (e *endpoint) nextRestLocked(begin, end time.Time) time.Duration {
	took := end.Sub(begin)
	late := slices.ContainsFunc(e.waits, func(w *wait) bool { return !w.stream && w.due.Before(end) })
	switch {
	case took >= probeTimeout && e.owed == 0:
		return min(max(2*e.rest, probeFirst), wearyRest)
	case begin.Sub(e.checked) > 2*e.rest+probeFirst, took < slowMargin && !late:
		return slowMargin
	}
	return min(2*e.rest, longestRest)
}

// refreshLocked ends the long pauses between checks, because the cluster serves calls again.
func (p *pool) refreshLocked() {
	p.weary = false
	for _, e := range p.eps {
		e.rest = slowMargin
		p.reviewLocked(e)
	}
}

// compare probes an endpoint, and reports whether it serves. It moves work away as soon as a rival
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
	for found >= notServing && backoff.Sleep(ctx, 2*probeFirst) == nil {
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
	// Without a quorum no rival wins, but one that responds is still better than a dead endpoint.
	if found == notServing && winner != nil || found >= notServing && heard && p.probeOnce(e.ctx, e, false) == silent {
		p.demote(e, nil, errSilent)
	}
	return found == healthy
}

// challenge probes rivals of e until ctx ends, or one is clearly quicker than the probe of e, which
// has just begun. heard reports whether any rival responded. A winner must serve twice: its first
// response may only mean that a stall of the whole cluster, or of this process, has just ended.
func (p *pool) challenge(ctx context.Context, e *endpoint) (winner *endpoint, heard bool) {
	begin := time.Now()
	rival, served := p.rival(e, nil), false
	for pause := slowMargin / 2; rival != nil && backoff.Sleep(ctx, pause) == nil; {
		sent := time.Now()
		found := p.probeOnce(ctx, rival, true)
		heard = heard || found != silent
		switch {
		case found != healthy:
			rival, served, pause = p.rival(e, rival), false, 2*pause
		case served && ctx.Err() == nil && time.Since(begin) >= slowFactor*time.Since(sent)+slowMargin:
			return rival, true
		default:
			served, pause = true, slowMargin*2/3
		}
	}
	return nil, heard
}

// demote sets an endpoint aside, and moves the work that may leave for a cause. The winner,
// if not nil, takes turns from now on, so slowness never sets all endpoints aside.
func (p *pool) demote(e, winner *endpoint, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.removed || len(p.eps) < 2 {
		return
	}
	if winner != nil {
		p.admitLocked(winner)
	}
	if e.owed == 0 {
		if time.Since(e.returned) > relapseTime {
			e.probation = 0
		}
		e.probation = min(max(2*e.probation, firstProbation), longestProbation)
	}
	e.owed = e.probation
	p.setAsideLocked(e, cause)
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
	ctx, _ = c.outgoing(ctx, call{anonymous: true, local: !linearizable}) // only a login can fail
	req, resp := &rpcpb.MemberListRequest{Linearizable: linearizable}, new(rpcpb.MemberListResponse)
	err := e.conn.Invoke(ctx, services.Cluster_MemberList_FullMethodName, req, resp, grpc.WaitForReady(true))
	if passed(ctx) {
		return silent
	}
	var known *errs.Error
	if errors.As(grpcerr.FromStatus(err), &known) && (known.Kind() == errs.Unavailable || known == errs.ErrNotSupportedForLearner) {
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
