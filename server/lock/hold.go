package lock

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/base/hangup"
)

// holdStream is one Hold stream.
type holdStream struct {
	s    *Service
	send func(*coorddpb.HoldResponse) error
	key  ownerKey
	held bool
	// expires is when the lease may have ended, as far as this member knows. Without an answer
	// about the lease by then, the lock counts as lost.
	expires time.Time
	every   time.Duration // interval of the questions about the lease
}

// Hold acquires a lock, or follows the owner key of an earlier response, and calls send with each
// change of its state. The last message says that the lock is not held; Hold then returns nil. Hold
// also returns when ctx ends or send fails, which must mean that the message was not sent. Its
// errors are those of Lock, except that the loss of the lock is not an error. Headers contain only
// the revision.
//
// Hold releases a lock that it has acquired after it has reported a loss, or if the caller ends the stream:
// ctx ends without a cause, and conn.Alive has not ended with one. After every other end, an owner key
// that a message has named stays until its lease ends. A session is renewed only while Hold runs.
// Hold never deletes a key that a later call with the same lease has written.
func (s *Service) Hold(
	ctx context.Context,
	conn Connection,
	r *coorddpb.HoldRequest,
	send func(*coorddpb.HoldResponse) error,
) error {
	caller := ctx
	endedByCaller := func() bool { return s.stopped.Err() == nil && hangup.CallByClient(caller, conn.Alive) }
	ctx, done := s.bind(ctx)
	defer done()
	h := &holdStream{s: s, send: send}
	if len(r.GetKey()) > 0 {
		if len(r.GetName()) > 0 {
			return errs.ErrLockRequest
		}
		return h.followKey(ctx, r)
	}
	req, err := lockRequest(
		r.GetName(),
		r.GetLease(),
		r.GetTtl(),
		r.GetLimit(),
		r.GetLockDelayMs(),
		r.GetShared(),
		r.GetTry(),
	)
	if err != nil {
		return err
	}
	req.conn = Connection{Alive: context.Background(), Ping: conn.Ping} // each return below ends the session
	req.stream = true
	told := false // a message that names the owner key was sent
	announce := func(k *ownerKey) {
		if !told {
			hangup.AnnounceWritten(ctx, k.written)
		}
	}
	req.stays = func() bool { return told && !endedByCaller() }
	req.waiting = func(k *ownerKey, ahead int64) error {
		announce(k)
		err := send(&coorddpb.HoldResponse{
			Header:       s.header(k.rev),
			State:        coorddpb.HoldState_HOLD_WAITING,
			Key:          k.key,
			Lease:        k.lease,
			FencingToken: k.create,
			Ahead:        ahead,
		})
		told = told || err == nil
		return err
	}
	k, remaining, err := s.acquire(ctx, req)
	switch {
	case errors.Is(err, errBusy):
		return h.sendLost(0, coorddpb.HoldReason_HOLD_REASON_BUSY)
	case errors.Is(err, errs.ErrSessionExpired):
		return h.sendLost(0, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED)
	case err != nil:
		return err
	}
	h.key = *k
	h.held = true
	h.extend(remaining)
	announce(k)
	err = h.sendState(ctx, 0) // before anything else can fail, so that the caller knows its key
	if err == nil {
		err = h.run(ctx)
	} else if !req.stays() { // for its caller, the call has failed without the lock
		s.abandon(k)
		return err
	}
	lost := err == nil && ctx.Err() == nil // the open stream has reported a loss, so the caller has not moved
	switch {
	case !lost && !endedByCaller():
		s.leaveToLease(k, req.delay)
	case k.session == nil:
		s.releaseAfterStream(ctx, k)
	default:
		k.session.revoke(true)
	}
	return err
}

// releaseAfterStream releases the lock of a stream that has ended, unless a later call has written its key. That call
// may have got the lock before the deletion arrives. caller is the context of the stream.
func (s *Service) releaseAfterStream(caller context.Context, k *ownerKey) {
	ctx, cancel := context.WithTimeout(byMember, cleanupTimeout)
	defer cancel()
	var deleted *kvpb.KeyValue
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		deleted, _, err = s.deleteOwner(ctx, k.key, k.create, k.written, k.lease)
		return err
	})
	if deleted != nil {
		s.endSessions(context.WithoutCancel(caller), deleted)
	}
	if err != nil && !errors.Is(err, errs.ErrNotLock) {
		s.lg.Info("could not release the lock of a closed stream; it is released when its lease ends", zap.ByteString("key", k.key), zap.Error(err))
	}
}

// followKey follows the owner key of an earlier response, of a holder or a waiter.
func (h *holdStream) followKey(ctx context.Context, r *coorddpb.HoldRequest) error {
	name, id, ok := parseKey(r.GetKey())
	if !ok {
		return errs.ErrNotLock
	}
	kv, rev, err := h.s.get(ctx, r.GetKey(), false)
	if err != nil {
		return err
	}
	h.key = ownerKey{
		name:   name,
		key:    r.GetKey(),
		lease:  id,
		create: r.GetFencingToken(),
		rev:    rev,
	}
	switch {
	case kv == nil:
		return h.sendLost(rev, h.deletionReason(ctx))
	case kv.GetLease() != id:
		return errs.ErrNotLock
	case h.key.create != 0 && h.key.create != kv.GetCreateRevision():
		return h.sendLost(rev, coorddpb.HoldReason_HOLD_REASON_REPLACED)
	}
	h.key.create = kv.GetCreateRevision()
	// Whoever may read the key may follow it, even if its lease is isolated.
	remaining, _, err := h.s.timeToLive(auth.AsMember(ctx), id)
	if errors.Is(err, errs.ErrLeaseNotFound) {
		return h.sendLost(rev, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED)
	}
	if err != nil {
		return err
	}
	h.extend(remaining)
	return h.run(ctx)
}

// run sends the state of the owner key until the key is deleted. A caller that is known to hold the lock has got its
// first message already.
func (h *holdStream) run(ctx context.Context) error {
	c, err := h.s.openCopy(ctx, h.key.name)
	if err != nil {
		return err
	}
	defer h.s.closeCopy(c)
	sub := h.s.subscribe(c, h.key.key, h.key.create, !h.held)
	defer h.s.unsubscribe(sub)
	if !h.held && len(sub.updates) == 0 {
		if err := h.sendState(ctx, h.s.ahead(sub)); err != nil {
			return err
		}
	}
	tick := time.NewTimer(h.untilRefresh())
	defer tick.Stop()
	for {
		select {
		case u := <-sub.updates:
			if u.err != nil {
				return u.err
			}
			if !u.held {
				reason := h.lossReason(ctx, u)
				if err := h.s.maySee(ctx, h.key.name); err != nil {
					return err
				}
				return h.sendLost(u.rev, reason)
			}
			if h.held {
				continue
			}
			h.held = true
			h.key.rev = u.rev
		case <-sub.ahead:
			if h.held {
				continue
			}
			h.key.rev = 0
		case <-tick.C:
			if lost := h.refresh(ctx); lost {
				return h.sendLost(0, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED)
			}
			h.key.rev = 0
			tick.Reset(h.untilRefresh())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := h.sendState(ctx, h.s.ahead(sub)); err != nil {
			return err
		}
	}
}

// extend records the remaining TTL of the lease. The leader rounds it down, so it can be less than an
// earlier message has promised. Then that promise stays.
func (h *holdStream) extend(remaining time.Duration) {
	if expires := h.s.now().Add(remaining); expires.After(h.expires) {
		h.expires = expires
	}
	h.every = max(remaining/renewals, 200*time.Millisecond)
}

// grace is how long to wait for an answer after expires. The leader rounds the remaining TTL down
// to seconds, so a lease may live for almost a second after it was reported as 0.
const grace = 200 * time.Millisecond

// untilRefresh returns the time until the next question about the lease.
func (h *holdStream) untilRefresh() time.Duration {
	if remaining := h.expires.Sub(h.s.now()); remaining > 0 {
		return min(h.every, remaining)
	}
	return grace
}

// refresh updates the remaining TTL. It reports true if the lease has ended, or may have ended
// because there was no answer in time.
func (h *holdStream) refresh(ctx context.Context) (lost bool) {
	if n := h.key.session; n != nil {
		if remaining := n.remaining(); remaining > 0 {
			h.extend(remaining)
		}
		return h.s.now().After(h.expires)
	}
	ctx, cancel := context.WithTimeout(ctx, max(h.expires.Sub(h.s.now()), grace))
	defer cancel()
	remaining, _, err := h.s.timeToLive(auth.AsMember(ctx), h.key.lease)
	if err == nil {
		h.extend(remaining)
		return false
	}
	return errors.Is(err, errs.ErrLeaseNotFound) || !h.s.now().Before(h.expires)
}

// sendState sends whether the lock is held, and the number of keys ahead if it is not. The caller may
// have lost the right to see the queue.
func (h *holdStream) sendState(ctx context.Context, ahead int64) error {
	if err := h.s.maySee(ctx, h.key.name); err != nil {
		return err
	}
	m := &coorddpb.HoldResponse{
		Header:         h.s.header(h.key.rev),
		State:          coorddpb.HoldState_HOLD_WAITING,
		Key:            h.key.key,
		Lease:          h.key.lease,
		FencingToken:   h.key.create,
		RemainingTtlMs: max(0, h.expires.Sub(h.s.now()).Milliseconds()),
		Ahead:          ahead,
	}
	if h.held {
		m.State = coorddpb.HoldState_HOLD_HELD
		m.Ahead = 0
	}
	return h.send(m)
}

// sendLost sends the last message.
func (h *holdStream) sendLost(rev int64, reason coorddpb.HoldReason) error {
	return h.send(&coorddpb.HoldResponse{
		Header:       h.s.header(rev),
		State:        coorddpb.HoldState_HOLD_LOST,
		Reason:       reason,
		Key:          h.key.key,
		Lease:        h.key.lease,
		FencingToken: h.key.create,
	})
}

// lossReason returns the reason for an update that says that the owner key was deleted.
func (h *holdStream) lossReason(ctx context.Context, u update) coorddpb.HoldReason {
	switch n := h.key.session; {
	case u.replaced:
		return coorddpb.HoldReason_HOLD_REASON_REPLACED
	case n != nil && n.wasUnlocked():
		return coorddpb.HoldReason_HOLD_REASON_UNLOCKED
	}
	return h.deletionReason(auth.AsMember(ctx))
}

// deletionReason returns UNLOCKED if the lease still exists. It returns LEASE_ENDED otherwise, and
// if the leader does not answer.
func (h *holdStream) deletionReason(ctx context.Context) coorddpb.HoldReason {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, _, err := h.s.timeToLive(ctx, h.key.lease); err == nil {
		return coorddpb.HoldReason_HOLD_REASON_UNLOCKED
	}
	return coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED
}
