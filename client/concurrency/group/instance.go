package group

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/pkg/clock"
)

// retries bounds the waits after failed writes and sessions.
var retries = clock.Backoff{Min: 20 * time.Millisecond, Max: 5 * time.Second}

// instance is one call of Join or Serve. Its fields do not change.
type instance struct {
	c      *client.Client
	keys   keys
	record json.RawMessage
	// count is the number of all shards.
	count  int
	f      shardFunc
	report func(error)
}

// run takes part in the group, with one session after another.
func (in *instance) run(ctx context.Context, opts []concurrency.SessionOption) error {
	ctx, done := attempt.Track(ctx, in.c, concurrency.ErrSessionClosed)
	defer done()
	var previous client.LeaseID
	for failures := 0; ; failures++ {
		begin := time.Now()
		s, err := concurrency.NewSession(ctx, in.c, opts...)
		if err == nil {
			in.revoke(ctx, previous)
			previous = s.Lease()
			err = in.runSession(ctx, s)
		}
		if ctx.Err() != nil {
			return attempt.EndCause(ctx, err)
		}
		if !errors.Is(err, concurrency.ErrSessionExpired) && !mayPass(err) {
			return fmt.Errorf("group: cannot take part with the keys below %q: %w", in.keys.Prefix, err)
		}
		in.report(fmt.Errorf("joining again: %w", err))
		if time.Since(begin) > retries.Max {
			failures = 0
		}
		if retries.Wait(ctx, failures) != nil {
			return attempt.EndCause(ctx, err)
		}
	}
}

// revoke ends the lease of an earlier session, whose functions have returned. After an outage of
// the cluster, it would keep its shards idle for another time to live.
func (in *instance) revoke(ctx context.Context, lease client.LeaseID) {
	if lease == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, retries.Max)
	defer cancel()
	_, _ = in.c.Revoke(ctx, lease) // otherwise it has expired, or will
}

// runSession takes part until ctx or the session ends, or a step fails for good. It ends the session
// after all functions have returned. The steps outlast ctx, so that a slow function delays only its
// own shard.
func (in *instance) runSession(ctx context.Context, s *concurrency.Session) error {
	defer attempt.End(ctx, s)
	v := newView(in.c, in.keys)
	defer v.cache.Close()
	working, fail := s.Bind(ctx)
	stepping, stop := s.Bind(context.WithoutCancel(ctx))
	changed := make(signal, 1)
	r := newRuns(working, in, s.TTL(), changed)
	st := &steps{
		instance: in,
		lease:    int64(s.Lease()),
		ttl:      s.TTL(),
		view:     v,
		runs:     r,
		batch:    maxBatch,
		began:    time.Now(),
	}
	var wg sync.WaitGroup
	wg.Go(func() { fail(st.loop(stepping, changed)) })
	wg.Go(func() { fail(v.follow(stepping, func() bool { changed.raise(); return true })) })
	<-working.Done()
	changed.raise()
	r.wait()
	stop(nil)
	wg.Wait()
	return context.Cause(working)
}

// mayPass reports whether a call may succeed later. That includes a full store and other limits.
func mayPass(err error) bool { return attempt.MayPass(err) || attempt.AtLimit(err) }

// signal wakes one goroutine. Its capacity is 1, so signals that were not received count as one.
type signal chan struct{}

func (s signal) raise() { clock.Wake(s) }
