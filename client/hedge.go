package client

// This file has the watchdogs of calls at the only endpoint. Their trial is a hedged request: a copy of the late call.

import (
	"context"
	"reflect"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// prepareWithWatchdog is prepare with a watchdog. A trial stores its offer, which the next attempt finds.
func (c *Client) prepareWithWatchdog(ctx context.Context, e *endpoint, w *write, patience time.Duration) attempt {
	prepare := func(l *limit) attempt { return attempt{err: c.prepare(l, e, w)} }
	return c.withWatchdog(ctx, e, patience, prepare, func(ctx context.Context) bool {
		_, _, err := askOffer(ctx, e)
		return err == nil
	})
}

// sendWithWatchdog is send with a watchdog. If a trial is answered first, its result is that of the attempt.
func (c *Client) sendWithWatchdog(ctx context.Context, e *endpoint, k call, req, resp any, patience time.Duration) attempt {
	var hedge struct {
		sent   bool
		result attempt
		resp   any
		header metadata.MD
	}
	doubt := func() *CallError { return &CallError{Method: k.method, Endpoint: e.name, Err: errAbandoned} }
	trial := func(ctx context.Context) bool {
		again := k
		again.batchable = false
		if k.write != nil {
			again.write = &write{id: k.write.id, doubt: doubt()}
		}
		if k.header != nil {
			again.header = &hedge.header
		}
		hedge.sent = true
		hedge.resp = reflect.New(reflect.TypeOf(resp).Elem()).Interface()
		hedge.result = c.send(&limit{ctx: ctx}, e, again, req, hedge.resp)
		return c.answered(hedge.result)
	}
	a := c.withWatchdog(ctx, e, patience, func(l *limit) attempt { return c.send(l, e, k, req, resp) }, trial)
	if hedge.sent && k.write != nil && k.write.doubt == nil {
		k.write.doubt = doubt()
	}
	if a.err != errAbandoned {
		return a
	}
	proto.Reset(resp.(proto.Message))
	proto.Merge(resp.(proto.Message), hedge.resp.(proto.Message))
	if k.header != nil {
		*k.header = hedge.header
	}
	return hedge.result
}

// withWatchdog runs send with a watchdog, for which the response is overdue after patience. With 0, it never is. The
// time limit of trial begins with patience, and doubles. No trial runs after withWatchdog has returned.
func (c *Client) withWatchdog(
	ctx context.Context,
	e *endpoint,
	patience time.Duration,
	send func(*limit) attempt,
	trial func(context.Context) bool,
) attempt {
	l := &limit{ctx: ctx}
	defer l.release()
	if patience > 0 {
		due := time.Now().Add(patience)
		l.watchdog = func(ctx context.Context) (context.Context, context.CancelFunc) {
			var running sync.Mutex
			bound := patience
			limited := func(ctx context.Context) bool {
				running.Lock()
				defer running.Unlock()
				ctx, cancel := context.WithTimeout(ctx, bound)
				defer cancel()
				bound *= 2
				c.pool.budget.charge()
				return ctx.Err() == nil && trial(ctx)
			}
			ctx, cancel := context.WithCancelCause(ctx)
			stop := c.startWatchdog(ctx, e, time.Until(due), watchdog{left: overdue, trial: limited, end: cancel})
			return ctx, func() {
				stop()
				running.Lock()
				defer running.Unlock()
				cancel(nil)
			}
		}
	}
	a := send(l)
	a.connects = true
	if a.err != nil && ctx.Err() == nil && moved(l.ctx) && interrupted(a.err) {
		a.err = errAbandoned
	}
	return a
}
