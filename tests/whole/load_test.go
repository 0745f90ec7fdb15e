package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testbed"
)

// loops are goroutines that end together.
type loops struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func newLoops() *loops {
	ctx, cancel := context.WithCancel(context.Background())
	return &loops{ctx: ctx, cancel: cancel}
}

func (l *loops) stop() {
	l.cancel()
	l.wg.Wait()
}

// loop calls step until l stops, each time after a pause of up to think.
func (r *run) loop(l *loops, think time.Duration, step func(context.Context, *rand.Rand)) {
	rng := rand.New(rand.NewPCG(r.rng.Uint64(), 0))
	l.wg.Go(func() {
		for pause(l.ctx, rng, think) {
			step(l.ctx, rng)
		}
	})
}

// upTo draws a positive duration.
func upTo(rng *rand.Rand, d time.Duration) time.Duration {
	return 1 + time.Duration(rng.Int64N(int64(d)))
}

// pause waits for up to d. It reports false if ctx has ended.
func pause(ctx context.Context, rng *rand.Rand, d time.Duration) bool {
	select {
	case <-time.After(upTo(rng, d)):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// startLoad starts all loops of the clients.
func (r *run) startLoad() {
	// With the shorter pauses, our client has enough calls to send batches.
	think := 50*time.Millisecond + upTo(r.rng, 300*time.Millisecond)
	r.callPatiently(think)
	r.callPatiently(think)
	for _, host := range []string{ourHost, etcdHost} {
		r.callHastily(host, think)
		r.watch(host, true)
		r.watch(host, false)
		r.disturb(host)
	}
	r.watch(ourHost, false)
	r.contend("our mutex", r.ours.mutex)
	r.contend("our semaphore", r.ours.semaphore)
	r.contend("etcd's mutex", r.etcds.mutex)
	r.loop(r.load, 10*time.Second, func(ctx context.Context, rng *rand.Rand) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = r.ours.c.Compact(ctx, r.record.Compaction(rng)) // the checks allow both outcomes
	})
}

// callPatiently starts a loop of calls that our client must answer.
func (r *run) callPatiently(think time.Duration) {
	caller := r.record.Caller(ourHost, r.ours)
	r.loop(r.load, think, func(context.Context, *rand.Rand) {
		ctx, cancel := context.WithTimeout(context.Background(), testbed.Timeout)
		defer cancel()
		began := time.Now()
		err := caller.Call(ctx)
		if err != nil && !errors.Is(err, errs.ErrResponseGone) && !r.wentWithoutID(err, began) {
			r.record.Violate("our client has failed a call: %v", err)
		}
	})
}

// wentWithoutID reports whether a call has lost the answer to a write that it could not repeat. The client sends such
// a write if its first calls of Begin at an endpoint fail, as they do at a proxy without that route. The log does not
// name the call, so the entry of any call at that endpoint meanwhile counts.
func (r *run) wentWithoutID(err error, began time.Time) bool {
	failure, ok := errors.AsType[*client.CallError](err)
	if !ok || !failure.MaybeApplied || errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	entries := r.clientLog.FilterMessageSnippet("has not answered Begin").FilterField(zap.String("endpoint", failure.Endpoint))
	return slices.ContainsFunc(entries.All(), func(e observer.LoggedEntry) bool { return !e.Time.Before(began) })
}

// callHastily starts a loop of calls with deadlines between a millisecond and a few seconds.
func (r *run) callHastily(host string, think time.Duration) {
	caller := r.record.Caller(host, r.client(host))
	r.loop(r.load, think, func(ctx context.Context, rng *rand.Rand) {
		ctx, cancel := context.WithTimeout(ctx, 4*time.Second>>rng.IntN(12))
		defer cancel()
		_ = caller.Call(ctx) // the record has the error
	})
}

// watch starts a loop of watches. Each ends after a number of responses, so one that hangs is noticed.
func (r *run) watch(host string, records bool) {
	seen := new(atomic.Int64)
	r.seen[host] = append(r.seen[host], seen)
	name := fmt.Sprintf("watcher %d of %s", len(r.seen[host]), host)
	r.loop(r.watches, 10*time.Millisecond, func(ctx context.Context, rng *rand.Rand) {
		w, left := r.record.Watch(name, rng, records), 2<<rng.IntN(8)
		for resp, err := range r.client(host).watch(ctx, rng, w) {
			if err != nil {
				if ctx.Err() == nil {
					r.record.Violate("%s has ended: %v", name, err)
				}
				return
			}
			seen.Store(max(seen.Load(), w.Take(resp)))
			if left--; left == 0 {
				return
			}
		}
	})
}

// disturb starts a loop that stalls the requests or the answers between a client and some members.
// Then they arrive late, or the connections break.
func (r *run) disturb(host string) {
	r.loop(r.noise, 3*time.Second, func(ctx context.Context, rng *rand.Rand) {
		chosen := rng.Uint64()
		requests := func(from, to string) bool { return from == host && chosen>>index(to)&1 == 1 }
		stalled := []testbed.Match{requests, reverse(requests)}[rng.IntN(2)]
		defer r.links.Impair(stalled, testbed.Fault{Stall: true})()
		if pause(ctx, rng, time.Second); rng.IntN(3) > 0 {
			r.links.Break(requests)
		}
	})
}
