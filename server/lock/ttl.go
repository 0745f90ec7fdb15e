package lock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

// maxCachedTTLs is the number of leases in the cache.
const maxCachedTTLs = 4096

// cachedTTL is what the leader reported about a lease. Renewals only extend a lease, and a revoke
// deletes its keys. So for an existing key, expires is a lower bound.
type cachedTTL struct {
	expires time.Time
	granted time.Duration
}

// ttlCache caches the remaining TTLs of leases, so that a lease that acquires locks again and again
// does not cost a request to the leader each time. No other lock is taken while its mutex is held.
type ttlCache struct {
	mu     sync.Mutex
	leases map[int64]cachedTTL
}

// remaining returns a lower bound of a lease's remaining TTL. It reports false if the lease is not
// in the cache, or less than half of the granted TTL remains.
func (c *ttlCache) remaining(id int64, now time.Time) (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, ok := c.leases[id]
	remaining := l.expires.Sub(now)
	return remaining, ok && remaining >= l.granted/2
}

// set caches the remaining and the granted TTL of a lease. If the cache is full, it removes expired
// leases, and others until half of the cache is free.
func (c *ttlCache) set(id int64, remaining, granted time.Duration, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leases == nil {
		c.leases = map[int64]cachedTTL{}
	}
	if len(c.leases) >= maxCachedTTLs {
		for other, l := range c.leases {
			if len(c.leases) > maxCachedTTLs/2 || l.expires.Before(now) {
				delete(c.leases, other)
			}
		}
	}
	c.leases[id] = cachedTTL{now.Add(remaining), granted}
}

// remainingTTL returns a lower bound of the remaining TTL of an owner key's lease, or
// errs.ErrSessionExpired if the lease has ended.
func (s *Service) remainingTTL(ctx context.Context, k *ownerKey) (time.Duration, error) {
	if k.session != nil {
		if remaining := k.session.remaining(); remaining > 0 {
			return remaining, nil
		}
	}
	if remaining, ok := s.ttls.remaining(k.lease, s.now()); ok {
		return remaining, nil
	}
	var remaining, granted time.Duration
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		remaining, granted, err = s.timeToLive(ctx, k.lease)
		return err
	})
	if errors.Is(err, errs.ErrLeaseNotFound) {
		return 0, errs.ErrSessionExpired
	}
	if err == nil {
		s.ttls.set(k.lease, remaining, granted, s.now())
	}
	return remaining, err
}

// ttlQueryTimeout bounds a question about a lease whose answer is not required.
const ttlQueryTimeout = time.Second

// prefetchTTL fills the cache while the caller waits, so that remainingTTL need not ask the leader
// when the lock becomes free. It returns an error only if the lease has ended.
func (s *Service) prefetchTTL(ctx context.Context, k *ownerKey) error {
	ctx, cancel := context.WithTimeout(ctx, ttlQueryTimeout)
	defer cancel()
	if _, err := s.remainingTTL(ctx, k); errors.Is(err, errs.ErrSessionExpired) {
		return err
	}
	return nil
}

// timeToLive asks the leader for the remaining and the granted TTL of a lease. The leader rounds
// the remaining TTL down to seconds, and timeToLive subtracts the duration of the request. It
// returns errs.ErrLeaseNotFound if the lease has ended.
func (s *Service) timeToLive(ctx context.Context, id int64) (remaining, granted time.Duration, err error) {
	remaining, granted, _, err = s.askLease(ctx, &rpcpb.LeaseTimeToLiveRequest{ID: id})
	return remaining, granted, err
}

// askLease is timeToLive for a request that may ask for the name.
func (s *Service) askLease(
	ctx context.Context,
	r *rpcpb.LeaseTimeToLiveRequest,
) (remaining, granted time.Duration, name string, err error) {
	start := s.now()
	resp, err := s.leases.LeaseTimeToLive(ctx, r)
	if err != nil {
		return 0, 0, "", err
	}
	if resp.GetTTL() < 0 {
		return 0, 0, "", errs.ErrLeaseNotFound
	}
	remaining = time.Duration(resp.GetTTL())*time.Second - s.now().Sub(start)
	return max(remaining, 0), time.Duration(resp.GetGrantedTTL()) * time.Second, resp.GetName(), nil
}
