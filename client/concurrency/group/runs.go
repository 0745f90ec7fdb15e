package group

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/internal/fence"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol/groupkeys"
)

// The bounds of the pause before a function that has returned is called again.
const minPause, maxPause = time.Second, 30 * time.Second

// failingAfter is the number of errors in a row after which a shard is failing.
const failingAfter = 3

// soundCall is the duration after which a call has worked, even if it ends with an error. It exceeds the usual timeouts
// of connections.
const soundCall = 5 * time.Minute

type shardFunc = func(ctx context.Context, shard int) error

// runs are the functions of the shards of one session.
type runs struct {
	*instance
	ctx context.Context // no function starts after its end
	// stopTimeout is the time after which a canceled function that still runs is reported.
	stopTimeout time.Duration
	changed     signal // raised when a run is done, fails or recovers

	// The goroutine of the steps changes these under mu, and reads them without it.
	// A run that is neither active nor idle is stopping.
	byShard map[int]*run
	active  map[int]bool
	idle    groupkeys.Tokens // the claims to release
	// started lists runs in the order of their starts. It has all active runs, and at most 2 × count.
	started []*run

	mu          sync.Mutex // guards the fields below, run.done, and additions to running
	returned    []int      // shards whose runs are done since the last adjust
	failing     map[int]bool
	failedAgain bool // a failing shard has had another error since the last call of failures
	running     sync.WaitGroup
}

func newRuns(ctx context.Context, in *instance, stopTimeout time.Duration, changed signal) *runs {
	return &runs{
		instance:    in,
		ctx:         ctx,
		stopTimeout: stopTimeout,
		changed:     changed,
		byShard:     map[int]*run{},
		active:      map[int]bool{},
		idle:        groupkeys.Tokens{},
		failing:     map[int]bool{},
	}
}

// run is the work under one claim. It is forgotten only when the claim is gone, because a request
// to release the claim may be on its way.
type run struct {
	shard int
	token int64
	ctx   context.Context
	stop  context.CancelCauseFunc
	done  bool // the function has returned, and will not be called again
}

// adjust handles the shards whose claims have changed, and those whose runs are done. It stops the lost ones, and
// starts new ones up to the share.
func (rs *runs) adjust(changed []int, owned groupkeys.Tokens, share int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	changed = append(changed, rs.returned...)
	rs.returned = nil
	for _, shard := range changed {
		switch r := rs.byShard[shard]; {
		case r == nil:
		case r.token != owned[shard]:
			rs.halt(shard, concurrency.ErrLost)
			if r.done {
				delete(rs.byShard, shard)
				delete(rs.idle, shard)
			}
		case r.done:
			rs.halt(shard, nil)
			rs.idle[shard] = r.token
		}
	}
	for _, shard := range changed {
		token := owned[shard]
		if token == 0 || rs.byShard[shard] != nil {
			continue
		}
		r := &run{shard: shard, token: token}
		f := fence.Fence{Token: token, Holds: rs.keys.holds(rs.count, shard, token)}
		r.ctx, r.stop = context.WithCancelCause(fence.With(rs.ctx, f))
		if rs.byShard[shard] = r; len(rs.active) < share && rs.ctx.Err() == nil {
			if len(rs.started) >= 2*rs.count {
				rs.started = slices.DeleteFunc(rs.started, func(r *run) bool { return rs.byShard[r.shard] != r })
			}
			rs.active[shard] = true
			rs.started = append(rs.started, r)
			rs.running.Go(func() { rs.work(shard, r) })
		} else {
			r.done = true
			rs.idle[shard] = token
		}
	}
}

// shrink stops runs until n are active. It stops the failing ones first, and then the youngest. So an instance that
// comes and goes always moves the same shards.
func (rs *runs) shrink(n int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for shard := range rs.failing {
		if len(rs.active) <= n {
			return
		}
		rs.halt(shard, nil)
	}
	for len(rs.active) > n {
		r := rs.started[len(rs.started)-1]
		if rs.started = rs.started[:len(rs.started)-1]; rs.byShard[r.shard] == r {
			rs.halt(r.shard, nil)
		}
	}
}

// halt stops a run. The caller holds rs.mu.
func (rs *runs) halt(shard int, cause error) {
	rs.byShard[shard].stop(cause)
	delete(rs.active, shard)
	delete(rs.failing, shard)
}

// failures returns the number of failing shards, and whether one has failed again since the last call.
func (rs *runs) failures() (n int, again bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	again = rs.failedAgain
	rs.failedAgain = false
	return len(rs.failing), again
}

// setFailing records whether a run is failing, unless ctx has ended.
func (rs *runs) setFailing(ctx context.Context, shard int, failing bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if failing {
		rs.failedAgain = rs.failedAgain || rs.failing[shard]
		rs.failing[shard] = true
	} else {
		delete(rs.failing, shard)
	}
	rs.changed.raise()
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
	defer func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		r.done = true
		rs.returned = append(rs.returned, shard)
	}()
	defer rs.reportIfStuck(shard, r)()
	var took time.Duration // by the last call
	for pause, inARow := minPause, 0; r.ctx.Err() == nil; pause = min(2*pause, maxPause) {
		begin, wasFailing := time.Now(), inARow >= failingAfter
		ctx, cancel := context.WithCancel(r.ctx) // ends what this call has left running
		if wasFailing {
			time.AfterFunc(took+maxPause, func() { rs.setFailing(ctx, shard, false) }) // a call that lasts has recovered
		}
		err := rs.f(ctx, shard)
		cancel()
		if took = time.Since(begin); err == nil || took > maxPause {
			pause = minPause
		}
		if inARow++; err == nil || took > soundCall {
			inARow = 0
		}
		if err != nil && r.ctx.Err() == nil {
			rs.report(fmt.Errorf("shard %d runs again in %v: %w", shard, pause, err))
		}
		if failing := inARow >= failingAfter; failing || wasFailing {
			rs.setFailing(r.ctx, shard, failing)
		}
		_ = clock.Sleep(r.ctx, pause) // the loop checks the context
	}
}

// reportIfStuck reports a stopped run, unless the returned function is called in time.
func (rs *runs) reportIfStuck(shard int, r *run) (returned func()) {
	busy, returned := context.WithCancel(context.Background())
	context.AfterFunc(r.ctx, func() {
		if clock.Sleep(busy, rs.stopTimeout) == nil {
			rs.report(fmt.Errorf("shard %d still runs %v after its context has ended: "+
				"let its function return, or restart the process", shard, rs.stopTimeout))
		}
	})
	return returned
}
