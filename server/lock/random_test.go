package lock

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/watch"
)

var (
	firstSeed = flag.Uint64("seed", 0, "first seed of TestRandomCalls; 0 for a random one")
	seedCount = flag.Uint64("seeds", 3, "number of seeds of TestRandomCalls")
)

// Callers with fixed lease ids repeat, cancel and follow calls at all members, lose their leases and grant them again,
// while members are cut off and quorums are lost. The service keeps each promise, and leaves nothing behind.
func TestRandomCalls(t *testing.T) {
	t.Parallel()
	first := testenv.SeedOr(t, *firstSeed)
	for i := range *seedCount {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			if i > 0 {
				testenv.SkipLong(t)
			}
			synctest.Test(t, func(t *testing.T) { newRun(t, first+i).play() })
		})
	}
}

const (
	callerCount = 4
	runLength   = 90 * time.Second
	usualDelay  = 4 * time.Second
)

// run is one seed of TestRandomCalls.
type run struct {
	*record
	t       *testing.T
	seed    uint64
	members []*member
	readers bool // some callers share the lock
	ctx     context.Context
	running sync.WaitGroup // callers, their calls, and the faults
}

func newRun(t *testing.T, seed uint64) *run {
	limit := 1
	if seed%4 == 0 {
		limit = 2
	}
	members := clusterWith(t, 3, func(c *server.Config) { c.Tick = 100 * time.Millisecond })
	return &run{record: newRecord(limit), t: t, seed: seed, members: members, readers: seed%4 == 1}
}

func (r *run) play() {
	var watchers sync.WaitGroup
	watching, stopWatching := context.WithCancel(r.t.Context())
	for _, m := range r.members {
		stream := m.node.Hub().Open(watch.StreamOptions{})
		must.Get(stream.Create(watch.CreateOptions{Key: []byte("l/"), End: []byte("l0"), Start: 1}))(r.t)
		watchers.Go(func() { r.watch(watching, stream) })
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), runLength)
	defer cancel()
	r.ctx = ctx
	for i := range uint64(callerCount) {
		c := &caller{run: r, lease: int64(i + 1), rng: rand.New(rand.NewPCG(r.seed, i+1))}
		r.running.Go(c.act)
	}
	r.running.Go(func() { r.cutMembers(rand.New(rand.NewPCG(r.seed, 0))) })
	r.running.Wait()
	r.checkNothingStays()
	stopWatching()
	watchers.Wait()
	if faults := r.broken(); len(faults) > 0 {
		r.t.Errorf("%d of %d promises are broken:\n%s", len(faults), len(r.promises), strings.Join(faults, "\n"))
	}
	if len(r.promises) == 0 {
		r.t.Error("nobody has got the lock")
	}
}

// watch records the events of a member.
func (r *run) watch(ctx context.Context, stream *watch.Stream) {
	defer stream.Close()
	tokens := map[string]int64{}
	for {
		responses, err := stream.Next(ctx)
		if err != nil {
			return
		}
		for i := range responses {
			events, err := responses[i].Events()
			if err != nil {
				r.t.Error(err)
			}
			for _, ev := range events {
				r.event(ev, tokens)
			}
		}
	}
}

// cutMembers cuts off one member, or all of them, from time to time.
func (r *run) cutMembers(rng *rand.Rand) {
	// reconnecting is the time that a member may need after a cut until it renews leases again.
	const reconnecting = 2 * time.Second
	for r.pause(rng, 40*time.Second) {
		i := rng.IntN(len(r.members))
		victims := r.members[i : i+1]
		if rng.IntN(2) == 0 {
			victims = r.members
		}
		begin := time.Since(r.start)
		for _, m := range victims {
			m.bed.Cut(m.name)
		}
		r.pause(rng, 12*time.Second)
		for _, m := range victims {
			m.bed.Heal(m.name)
		}
		if len(victims) == 1 {
			r.note(func(now time.Duration) { r.cuts[i] = append(r.cuts[i], span{begin, now + reconnecting}) })
		}
	}
}

// pause sleeps for a random time, and reports whether the run goes on.
func (r *run) pause(rng *rand.Rand, longest time.Duration) bool {
	select {
	case <-time.After(time.Duration(rng.Int64N(int64(longest)))):
	case <-r.ctx.Done():
	}
	return r.ctx.Err() == nil
}

// checkNothingStays revokes the leases of the callers. Then the queue and the services must become empty.
func (r *run) checkNothingStays() {
	m := r.members[0]
	for id := range int64(callerCount) {
		testbed.Eventually(r.t, "a revoke", func() error { return r.revoke(m, id+1) })
	}
	m.untilQueue("l", 0)
	for _, m := range r.members {
		m.settle()
		testbed.Until(r.t, "the end of all sessions and copies", func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return len(m.sessions)+len(m.copies) == 0
		})
	}
}

// revoke revokes a lease, if it exists.
func (r *run) revoke(m *member, id int64) error {
	call := &span{to: never}
	r.note(func(now time.Duration) {
		call.from = now
		r.revokes[id] = append(r.revokes[id], call)
	})
	_, err := m.leases.LeaseRevoke(r.t.Context(), &rpcpb.LeaseRevokeRequest{ID: id})
	if err != nil && !errors.Is(err, errs.ErrLeaseNotFound) {
		return err // it may still be applied
	}
	r.note(func(now time.Duration) { call.to = now })
	return nil
}

// caller is a program with a fixed lease id. It can have several open calls.
type caller struct {
	*run
	lease int64
	rng   *rand.Rand
	ends  []func(cause error) // of its calls, oldest first
}

// act takes random steps until the end of the run.
func (c *caller) act() {
	for c.pause(c.rng, 1200*time.Millisecond) {
		at := c.rng.IntN(len(c.members))
		m := c.members[at]
		// Each of these calls may fail, which the record allows for.
		switch p := c.rng.IntN(100); {
		case p < 25:
			ttl := []int64{2, 3, 6, 600}[c.rng.IntN(4)]
			_, _ = m.leases.LeaseGrant(c.ctx, &rpcpb.LeaseGrantRequest{ID: c.lease, TTL: ttl})
		case p < 32:
			_, _ = m.leases.LeaseRenew(c.ctx, c.lease)
		case p < 40:
			_ = c.revoke(m, c.lease)
		case p < 46:
			c.unlock(m)
		case p < 62:
			c.endCall()
		case p < 66:
			c.follow(at)
		default:
			c.acquire(at)
		}
	}
}

// endCall ends one of the latest calls, as its client or its member does.
func (c *caller) endCall() {
	var cause error
	if c.rng.IntN(4) == 0 {
		cause = errs.ErrStopped
	}
	if n := len(c.ends); n > 0 {
		c.ends[n-1-c.rng.IntN(min(n, 3))](cause)
	}
}

// token returns the token of the caller's latest call that has one, or 0.
func (c *caller) token() (token int64) {
	c.note(func(time.Duration) {
		for _, call := range c.calls {
			if call.lease == c.lease && call.token != 0 {
				token = call.token
			}
		}
	})
	return token
}

func (c *caller) unlock(m *member) {
	token := c.token()
	if token == 0 {
		return
	}
	c.note(func(now time.Duration) {
		if _, ok := c.unlocks[token]; !ok {
			c.unlocks[token] = now
		}
	})
	_, _ = m.Unlock(c.ctx, &lockpb.UnlockRequest{Key: keyOf([]byte("l"), c.lease), FencingToken: token})
}

// open records a call, and runs it in the background.
func (c *caller) open(call *callRecord, f func(ctx context.Context)) {
	call.shared = c.readers && isReader(c.lease)
	call.named = never
	call.ended = never
	c.note(func(now time.Duration) {
		call.begin = now
		c.calls = append(c.calls, call)
	})
	ctx, cancel := context.WithCancelCause(context.Background())
	end := func(cause error) {
		if cause == nil && ctx.Err() == nil {
			c.note(func(now time.Duration) { call.ended = min(call.ended, now) })
		}
		cancel(cause)
	}
	context.AfterFunc(c.ctx, func() { end(nil) })
	c.ends = append(c.ends, end)
	c.running.Go(func() { f(ctx) })
}

// receiver returns the function that records the messages of a stream.
func (c *caller) receiver(call *callRecord) func(*coorddpb.HoldResponse) error {
	return func(h *coorddpb.HoldResponse) error {
		if h.State == lost {
			c.lost(call)
		} else {
			c.answer(call, h.FencingToken, h.RemainingTtlMs, h.State == held)
		}
		return nil
	}
}

func (c *caller) follow(at int) {
	r := &coorddpb.HoldRequest{Key: keyOf([]byte("l"), c.lease), FencingToken: c.token()}
	call := &callRecord{member: at}
	c.open(call, func(ctx context.Context) { _ = c.members[at].Hold(ctx, Connection{}, r, c.receiver(call)) })
}

// acquire begins a call of Lock, Hold or Campaign.
func (c *caller) acquire(at int) {
	m, name, try, limit := c.members[at], []byte("l"), c.rng.IntN(8) == 0, int64(c.limit)
	delay := []time.Duration{0, usualDelay - 800*time.Millisecond, usualDelay, usualDelay, usualDelay}[c.rng.IntN(5)]
	call := &callRecord{lease: c.lease, member: at, delay: delay}
	switch p := c.rng.IntN(10); {
	case p < 3:
		call.releases = true
		c.open(call, func(ctx context.Context) {
			_ = m.Hold(ctx, Connection{}, &coorddpb.HoldRequest{
				Name:        name,
				Lease:       c.lease,
				Try:         try,
				Shared:      call.shared,
				Limit:       limit,
				LockDelayMs: delay.Milliseconds(),
			}, c.receiver(call))
		})
	case p < 4 && c.limit == 1 && !c.readers:
		call.delay = 0
		c.open(call, func(ctx context.Context) {
			r, _ := m.Campaign(ctx, Connection{}, &electionpb.CampaignRequest{Name: name, Lease: c.lease, Try: try})
			if r.GetLeader() != nil {
				c.answer(call, r.Leader.Rev, r.RemainingTtlMs, true)
			}
		})
	default:
		c.open(call, func(ctx context.Context) {
			r, _ := m.Lock(ctx, Connection{}, &lockpb.LockRequest{
				Name:        name,
				Lease:       c.lease,
				Try:         try,
				Shared:      call.shared,
				Limit:       limit,
				LockDelayMs: delay.Milliseconds(),
			})
			if r.GetAcquired() {
				c.answer(call, r.FencingToken, r.RemainingTtlMs, true)
			}
		})
	}
}
