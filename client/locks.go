package client

import (
	"context"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
)

// ListLocks returns the holders of a lock, or the leader of an election, and at most limit waiters;
// 0 means all. It needs a coordd server: other servers return Unimplemented. To acquire locks, use
// package concurrency.
func (c *Client) ListLocks(ctx context.Context, name string, limit int64) (*coorddpb.ListLocksResponse, error) {
	return c.QueryLocks(ctx, &coorddpb.ListLocksRequest{Name: []byte(name), Limit: limit})
}

// QueryLocks is [Client.ListLocks] with all fields of the request. With Find, it returns the names of
// the locks and elections below a prefix.
func (c *Client) QueryLocks(ctx context.Context, r *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error) {
	resp := new(coorddpb.ListLocksResponse)
	if err := c.invoke(ctx, call{method: services.Locks_List_FullMethodName, idempotent: true}, r, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// Lock acquires a lock through the Lock service, and waits for it until ctx ends. If a member or
// its connection fails, Lock repeats the request, at another member if there is one. That is safe,
// because a lease has at most one key in a queue. The next request uses that key. If the failed
// member has deleted it, as it does during an orderly stop, the next request writes a new key at
// the end of the queue. A lock with lease 0 is renewed while the connection to the member lasts, unless
// the server answers less than a second before the deadline of ctx. Closing the client does not release it.
// Behind a proxy, rely only on RemainingTtlMs, and use your own lease for longer work.
//
// If the request has a ConditionKey, Lock does not repeat it. After an error that is
// ErrUnknownOutcome, change that key, so that the request cannot succeed any more.
//
// When ctx ends, the server removes the caller from the queue, but may not have done so when Lock
// returns. If the request was repeated, its key may stay until Unlock or the end of the lease.
// Package concurrency handles both cases, and keeps the lease alive.
//
// A response without Acquired and without Key means that a request with Try found the lock taken. A
// response with a Key but without Acquired comes from another server, which only knows the name and
// the lease: the caller then holds an ordinary lock.
//
// Errors, in addition to those of all calls, are errs.ErrLeaseNotFound, errs.ErrSessionExpired when
// the lease ends during the call, errs.ErrMixedLimits, errs.ErrOtherMode, errs.ErrLockDelay,
// errs.ErrNotLock if a key that is not an owner key has the name, errs.ErrLockCondition, and errs.ErrLockRequest.
func (c *Client) Lock(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	return unary[lockpb.LockResponse](ctx, c, call{
		method:     services.Lock_Lock_FullMethodName,
		locking:    true,
		idempotent: len(r.GetConditionKey()) == 0,
		waits:      !r.GetTry(),
	}, r)
}

// Unlock releases a lock. It returns nil if the lock is not held. Set the FencingToken of the
// response to Lock: without it, a repeated Unlock could release a later lock of the same lease.
// Unlock returns errs.ErrNotLock for a key that is not an owner key, and does not delete it.
//
// The next holder waits for the release. So Unlock goes to the leader if an earlier response has shown its
// endpoint, and no member has to forward it.
func (c *Client) Unlock(ctx context.Context, r *lockpb.UnlockRequest) (*lockpb.UnlockResponse, error) {
	k := call{
		method:     services.Lock_Unlock_FullMethodName,
		idempotent: true,
		locking:    true,
		toLeader:   true,
	}
	return unary[lockpb.UnlockResponse](ctx, c, k, r)
}
