package leasing

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// The KV does not trust a lease in the last 1/marginDivisor of its time to live, because clocks
	// run at different rates.
	marginDivisor = 8
	// revokeTimeout bounds the revoke of a lease. After a failure the lease expires.
	revokeTimeout = 5 * time.Second
)

// retries bounds the waits between attempts.
var retries = clock.Backoff{Min: 10 * time.Millisecond, Max: time.Second}

// session is a lease with the holds that belong to it.
type session struct {
	lease  client.LeaseID
	ttl    time.Duration
	keeper *client.Keeper
	ctx    context.Context // ends with the lease or with end
	end    context.CancelFunc
}

// newSession grants a lease and keeps it alive.
func (kv *KV) newSession(ctx context.Context) (*session, error) {
	start := time.Now() // before the grant, so that the lease does not end earlier than the KV expects
	g, err := kv.c.Grant(ctx, int64((max(kv.ttl, 1)+time.Second-1)/time.Second))
	if err != nil {
		return nil, err
	}
	s := &session{lease: client.LeaseID(g.ID), ttl: time.Duration(g.TTL) * time.Second}
	s.ctx, s.end = context.WithCancel(kv.ctx)
	s.keeper = kv.c.KeepAlive(s.ctx, s.lease, client.EndWhenUnconfirmed(max(s.ttl-time.Since(start), time.Nanosecond)))
	return s, nil
}

// trusted reports whether the lease certainly exists at a time.
func (s *session) trusted(now time.Time) bool {
	return before(now, s.keeper.Expires().Add(-s.ttl/marginDivisor))
}

// before reports whether now is before limit by the monotonic clock and by the wall clock. The
// monotonic clock may stop while the machine sleeps, and the wall clock may be set back.
func before(now, limit time.Time) bool {
	return now.Before(limit) && now.Round(0).Before(limit.Round(0))
}

// run waits for the end of each lease and replaces it, until the KV is closed.
func (kv *KV) run(s *session) {
	defer close(kv.ended)
	for s != nil {
		<-s.keeper.Done()
		kv.finish(s)
		s = kv.next()
	}
}

// finish removes all held keys from memory, ends their goroutines, and revokes the lease.
func (kv *KV) finish(s *session) {
	kv.mu.Lock()
	kv.session = nil
	clear(kv.held)
	kv.mu.Unlock()
	s.end()
	if errors.Is(s.keeper.Err(), errs.ErrLeaseNotFound) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(s.ttl, revokeTimeout))
	defer cancel()
	_, _ = kv.c.Revoke(ctx, s.lease) // after an error, the lease expires
}

// next starts a new session after the end of the last one. It returns nil when the KV is closed.
func (kv *KV) next() *session {
	for n := 0; kv.ctx.Err() == nil; n++ {
		s, err := kv.newSession(kv.ctx)
		if err == nil {
			kv.mu.Lock()
			kv.session = s
			kv.mu.Unlock()
			return s
		}
		_ = retries.Wait(kv.ctx, n) // the loop checks the context
	}
	return nil
}
