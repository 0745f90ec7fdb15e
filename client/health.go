package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/backoff"
)

// Times of health checks.
const (
	probeTimeout  = time.Second
	probeFirst    = 250 * time.Millisecond
	probeLongest  = 5 * time.Second
	probeDoubling = 2
	// waitCheckInterval is the interval of health checks of a member at which a call waits.
	waitCheckInterval = 15 * time.Second
)

// health is the result of a health check.
type health uint8

const (
	healthy    health = iota
	notServing        // responds, but has no leader or is a learner
	silent            // does not respond
)

// probe checks an endpoint that was set aside until it is healthy or removed. If the endpoint does
// not respond, probe makes its streams move. With suspect, the first check is immediate.
func (p *pool) probe(e *endpoint, suspect bool) {
	pause := probeFirst
	if suspect {
		pause = 0
	}
	for backoff.Sleep(e.ctx, pause) == nil {
		found := p.checkHealth(e.ctx, e)
		if e.ctx.Err() != nil {
			return
		}
		p.mu.Lock()
		switch found {
		case healthy:
			e.aside = false
			p.mu.Unlock()
			p.opts.log.Info("endpoint is healthy again", zap.String("endpoint", e.name))
			return
		case silent:
			for s := range e.streams {
				s.move(errSilent)
			}
		}
		p.mu.Unlock()
		pause = min(max(pause*probeDoubling, probeFirst), probeLongest)
	}
}

// watchHealth returns a context for a call that waits at a member, for example for a lock. The
// context ends when that member is not healthy and another one is, because a member that is cut off
// would never learn that the wait is over. If no member is healthy, the call stays where it is. The
// returned function ends the goroutine of the checks.
func (c *Client) watchHealth(ctx context.Context, e *endpoint) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for backoff.Sleep(ctx, waitCheckInterval) == nil {
			if c.checkHealth(ctx, e) == healthy {
				continue
			}
			other, err := c.pool.pick(e)
			if err != nil {
				return // the client is closed, which also ends the call
			}
			found := c.checkHealth(ctx, other)
			c.pool.release(other)
			if other != e && found == healthy {
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		wg.Wait()
	}
}

// checkHealth checks an endpoint with a Status call, which a member answers without its peers.
func (c *Client) checkHealth(ctx context.Context, e *endpoint) health {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ctx, err := c.outgoing(ctx, call{method: services.Maintenance_Status_FullMethodName, anonymous: true})
	if err != nil {
		return silent
	}
	if c.tokens != nil {
		if token := c.tokens.value.Load(); token != nil { // the check does not wait for a login
			ctx = metadata.AppendToOutgoingContext(ctx, tokenKey, *token)
		}
	}
	resp := new(rpcpb.StatusResponse)
	err = e.conn.Invoke(ctx, services.Maintenance_Status_FullMethodName, new(rpcpb.StatusRequest), resp, grpc.WaitForReady(true))
	var known *errs.Error
	switch {
	case err == nil && (resp.Leader == 0 || resp.IsLearner && !resp.IsReplica):
		return notServing
	case err == nil:
		return healthy
	case errors.As(grpcerr.FromStatus(err), &known):
		// The member responds. It may refuse the call because there is no valid token, but that does
		// not make it unhealthy. A member without a leader reports that first.
		if known.Kind() == errs.Unavailable {
			return notServing
		}
		return healthy
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return silent
	case codes.Internal, codes.Unknown: // for example, a proxy responds with HTTP 500
		return notServing
	}
	return healthy
}
