package client

import (
	"context"
	"sync"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
)

// Keeper keeps a lease alive; see [Client.KeepAlive]. Any number of goroutines may use it.
type Keeper struct {
	id      LeaseID
	mux     *leaseMux
	done    chan struct{}
	renewed chan *rpcpb.LeaseKeepAliveResponse

	mu      sync.Mutex
	unbind  func() bool // removes the keeper from its context
	err     error
	expires time.Time
	lapse   *time.Timer // ends the keeper; nil without EndWhenUnconfirmed
}

// KeepAliveOption configures KeepAlive.
type KeepAliveOption func(*keepAliveConfig)

type keepAliveConfig struct{ lapse time.Duration }

// EndWhenUnconfirmed ends the keeper with ErrLeaseUnconfirmed as soon as the lease may have
// expired. That is when the time to live has passed since the request of the last successful
// renewal or, before the first renewal, when ttl has passed since the call of KeepAlive. Use it for
// work that must stop before others can take over the keys of the lease.
func EndWhenUnconfirmed(ttl time.Duration) KeepAliveOption {
	return func(c *keepAliveConfig) { c.lapse = max(ttl, 1) }
}

// KeepAlive renews a lease at once, and then three times in each time to live. Changes of leader,
// restarts and failed endpoints do not end the keeper, which continues at another endpoint. The
// keeper ends
//
//   - when ctx ends or Close is called,
//   - when the lease does not exist (errs.ErrLeaseNotFound) or the server refuses to renew it, for
//     example with errs.ErrPermissionDenied,
//   - with [EndWhenUnconfirmed], as soon as the lease may have expired, which is what the holder of
//     a lock needs.
//
// All leases of a client share one stream. Several keepers of one lease send one renewal.
func (c *Client) KeepAlive(ctx context.Context, id LeaseID, opts ...KeepAliveOption) *Keeper {
	var cfg keepAliveConfig
	for _, o := range opts {
		o(&cfg)
	}
	k := &Keeper{
		id:      id,
		mux:     c.leases,
		done:    make(chan struct{}),
		renewed: make(chan *rpcpb.LeaseKeepAliveResponse, 1),
	}
	k.mu.Lock() // either function may run before its result is stored
	k.unbind = context.AfterFunc(ctx, func() { c.leases.drop(k, context.Cause(ctx)) })
	if cfg.lapse > 0 {
		k.expires = time.Now().Add(cfg.lapse)
		k.lapse = time.AfterFunc(cfg.lapse, func() { c.leases.drop(k, ErrLeaseUnconfirmed) })
	}
	k.mu.Unlock()
	c.leases.add(k)
	return k
}

// ID returns the id of the lease.
func (k *Keeper) ID() LeaseID { return k.id }

// Done returns a channel that is closed when the keeper ends. Err then returns the reason.
func (k *Keeper) Done() <-chan struct{} { return k.done }

// Err returns the reason why the keeper has ended, or nil if it has not.
func (k *Keeper) Err() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.err
}

// Expires returns the time until which the lease certainly lives, unless it is revoked: the time of
// the last successful renewal request plus the time to live. Before the first renewal it is the
// zero time or, with EndWhenUnconfirmed, the time that the option sets.
func (k *Keeper) Expires() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.expires
}

// Renewed returns a channel with the latest renewal. A renewal that was not received is replaced by
// the next one. The channel is never closed, so also wait for Done.
func (k *Keeper) Renewed() <-chan *rpcpb.LeaseKeepAliveResponse { return k.renewed }

// Close stops the renewals. The lease expires after its time to live.
func (k *Keeper) Close() { k.mux.drop(k, ErrClosed) }

// confirm records a renewal.
func (k *Keeper) confirm(resp *rpcpb.LeaseKeepAliveResponse, expires time.Time) {
	k.mu.Lock()
	if k.err == nil && expires.After(k.expires) {
		k.expires = expires
		if k.lapse != nil {
			k.lapse.Reset(time.Until(expires))
		}
	}
	k.mu.Unlock()
	select {
	case <-k.renewed:
	default:
	}
	select {
	case k.renewed <- resp:
	default: // cannot happen, since all senders hold leaseMux.mu
	}
}

// end ends the keeper with a reason. Only the first call has an effect.
func (k *Keeper) end(cause error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err != nil {
		return
	}
	k.err = cause
	if k.lapse != nil {
		k.lapse.Stop()
	}
	k.unbind()
	close(k.done)
}
