package group

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/internal/fence"
	"github.com/coordd/coordd/pkg/backoff"
)

// The bounds of the pause before a function that has returned is called again.
const minPause, maxPause = time.Second, 30 * time.Second

type shardFunc = func(ctx context.Context, shard int) error

// runs are the functions of the shards of one session.
type runs struct {
	*instance
	ctx      context.Context // no function starts after its end
	patience time.Duration   // after which a canceled function is reported
	changed  signal          // raised when a run is done

	mu      sync.Mutex // guards byShard, and additions to running
	byShard map[int]*run
	running sync.WaitGroup
}

// run is the work under one claim. It is forgotten only when the claim is gone, because a request
// to release the claim may be on its way.
type run struct {
	token int64
	ctx   context.Context
	stop  context.CancelCauseFunc
	done  atomic.Bool // the function has returned, and will not be called again
}

// adjust runs up to share of the owned shards, and stops all others. It returns the claims to release.
func (rs *runs) adjust(owned tokens, share int) (idle tokens) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	idle = tokens{}
	for _, shard := range slices.Sorted(maps.Keys(rs.byShard)) {
		switch r := rs.byShard[shard]; {
		case r.token != owned[shard]:
			r.stop(concurrency.ErrLost)
			if r.done.Load() {
				delete(rs.byShard, shard)
			}
		case r.ctx.Err() == nil && share > 0:
			share--
		case r.done.Load():
			idle[shard] = r.token
		default:
			r.stop(nil)
		}
	}
	for shard, token := range owned {
		if rs.byShard[shard] != nil {
			continue
		}
		r := &run{token: token}
		f := fence.Fence{Token: token, Holds: rs.keys.holds(rs.count, shard, token)}
		r.ctx, r.stop = context.WithCancelCause(fence.With(rs.ctx, f))
		if rs.byShard[shard] = r; share > 0 && rs.ctx.Err() == nil {
			share--
			rs.running.Go(func() { rs.work(shard, r) })
		} else {
			r.stop(nil)
			r.done.Store(true)
			idle[shard] = token
		}
	}
	return idle
}

// wait waits for all functions. The caller has seen the end of rs.ctx.
func (rs *runs) wait() {
	rs.mu.Lock() // waits for an adjust that has not seen that end
	started := len(rs.byShard) > 0
	rs.mu.Unlock()
	if started {
		rs.running.Wait()
	}
}

// work calls the function of a shard until the run is stopped.
func (rs *runs) work(shard int, r *run) {
	defer rs.changed.raise()
	defer r.done.Store(true)
	defer rs.reportIfStuck(shard, r)()
	for pause := minPause; r.ctx.Err() == nil; pause = min(2*pause, maxPause) {
		begin := time.Now()
		ctx, cancel := context.WithCancel(r.ctx) // ends what this call has left running
		err := rs.f(ctx, shard)
		cancel()
		if err == nil || time.Since(begin) > maxPause {
			pause = minPause
		}
		if err != nil && r.ctx.Err() == nil {
			rs.report(fmt.Errorf("shard %d runs again in %v: %w", shard, pause, err))
		}
		_ = backoff.Sleep(r.ctx, pause) // the loop checks the context
	}
}

// reportIfStuck reports a stopped run, unless the returned function is called in time.
func (rs *runs) reportIfStuck(shard int, r *run) (returned func()) {
	busy, returned := context.WithCancel(context.Background())
	context.AfterFunc(r.ctx, func() {
		if backoff.Sleep(busy, rs.patience) == nil {
			rs.report(fmt.Errorf("shard %d still runs %v after its context has ended: "+
				"let its function return, or restart the process", shard, rs.patience))
		}
	})
	return returned
}
