package concurrency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
)

// Semaphore is a lock that a limited number of sessions hold at the same time. With limit 1 it
// excludes every [Mutex] with the same name.
//
// It needs the Lock service of coordd. With another server, Lock and TryLock return
// errors.ErrUnsupported, and TryLock may wait. Its methods are those of a Mutex, so a program can
// use either.
//
// A Mutex does not fail if others use a limit for its name, but waits as for an ordinary lock.
type Semaphore struct {
	holder
	request *lockpb.LockRequest // never changed
}

// SemaphoreOption configures a Semaphore.
type SemaphoreOption func(*lockpb.LockRequest)

// WithLockDelay sets how long others have to wait, up to a day, after a holder has lost the lock
// without Unlock. In this time the work that the holder had started can end. Closing the session
// counts as a loss. The delay is kept by the member that granted the lock. If that member stops
// or is cut off, the lock may be free at once, so work that must never overlap needs a fencing token.
func WithLockDelay(d time.Duration) SemaphoreOption {
	return func(r *lockpb.LockRequest) { r.LockDelayMs = int64((d + time.Millisecond - 1) / time.Millisecond) }
}

// NewSemaphore returns the semaphore with a name for a session. All sessions must use the same
// limit.
func NewSemaphore(s *Session, name string, limit int64, opts ...SemaphoreOption) *Semaphore {
	r := &lockpb.LockRequest{Name: []byte(name), Lease: int64(s.id), Limit: limit}
	for _, o := range opts {
		o(r)
	}
	return &Semaphore{
		holder:  holder{s: s, key: keyOf(name+"/", int64(s.id))},
		request: r,
	}
}

// Lock waits until the session is one of the holders. It returns the errors of [Mutex.Lock],
// ErrMixedLimits if others use another limit, errs.ErrLockRequest for invalid options, or
// errors.ErrUnsupported.
func (m *Semaphore) Lock(ctx context.Context) error { return m.lock(ctx, false) }

// TryLock acquires the lock if that is possible without waiting, and returns ErrLocked otherwise.
// Its other errors are those of Lock.
func (m *Semaphore) TryLock(ctx context.Context) error { return m.lock(ctx, true) }

func (m *Semaphore) lock(ctx context.Context, try bool) error {
	if err := m.s.Err(); err != nil {
		return err
	}
	sl, err := m.s.reserve(ctx, m.key)
	if err != nil {
		return err
	}
	bound, cancel := m.s.Bind(ctx)
	defer cancel(nil)
	searched := m.s.searchObstacles(bound, "lock", string(m.request.Name)+"/")
	k, err := m.acquire(bound, sl, try)
	searched(err)
	if err == nil {
		m.set(k)
		return nil
	}
	if errors.Is(err, ErrInUse) {
		m.s.slots.release(sl)
	} else {
		m.s.cleanUp(ctx, sl, func(ctx context.Context) error { return m.remove(ctx, sl) })
	}
	return m.s.closedOr(causeOr(bound, err))
}

// acquire has the Lock service write the owner key and wait. It repeats a request with an unknown
// outcome, which then uses the key of the request before.
func (m *Semaphore) acquire(ctx context.Context, sl *slot, try bool) (*ownerKey, error) {
	k := &ownerKey{s: m.s, slot: sl, key: m.key}
	r := proto.CloneOf(m.request)
	r.Try = try
	resp, err := m.send(ctx, sl, r)
	for n := 0; err != nil && m.mayRepeat(ctx, sl, err) && retries.Wait(ctx, n) == nil; n++ {
		resp, err = m.send(ctx, sl, r)
	}
	switch {
	case errors.Is(err, errs.ErrSessionExpired):
		return nil, k.lostError()
	case errors.Is(err, errs.ErrOtherMode):
		return nil, fmt.Errorf("%w: key %q", ErrInUse, m.key)
	case err != nil:
		return nil, leaseError(err)
	case resp.Acquired:
		k.rev = resp.FencingToken
		return k, nil
	case len(resp.Key) == 0:
		return nil, ErrLocked
	}
	// Another server has ignored the limit and granted an ordinary lock, which lock releases.
	return nil, fmt.Errorf("concurrency: the server has no semaphores and lock delays: %w", errors.ErrUnsupported)
}

// mayRepeat reports whether a request that has failed with err may be sent again. If the key of an earlier request has
// lost its lock delay, mayRepeat removes that key, and the next request begins at the end of the queue.
func (m *Semaphore) mayRepeat(ctx context.Context, sl *slot, err error) bool {
	if errors.Is(err, errs.ErrLockDelay) {
		return m.remove(ctx, sl) == nil
	}
	return sl.attempt.Failed(err)
}

// send sends a request once, after it has made all earlier requests harmless.
func (m *Semaphore) send(ctx context.Context, sl *slot, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	// Requests of a process that had the lease before may still arrive, too.
	if sl.attempt.Pending() || m.s.adopted && !sl.attempt.Known() {
		if _, err := sl.attempt.Settle(ctx); err != nil {
			return nil, err
		}
	}
	name, rev := sl.attempt.Condition()
	r.ConditionKey = []byte(name)
	r.ConditionModRevision = rev
	return m.s.c.Lock(ctx, r)
}

// remove deletes the owner key after a failed call, whether the key exists or a request to create it
// may still arrive.
func (m *Semaphore) remove(ctx context.Context, sl *slot) error {
	if sl.attempt.Pending() {
		if _, err := sl.attempt.Settle(ctx); errors.Is(err, errs.ErrLeaseNotFound) {
			return nil // the key was deleted with its lease
		} else if err != nil {
			return err
		}
	}
	_, err := m.delete(ctx, &ownerKey{s: m.s, key: m.key})
	return err
}

// delete has the Lock service delete the owner key and its guard, and reports whether the key
// existed. The service does not report that, so delete reads the key first. If the create revision
// of k is not known, delete uses that of the existing key, so that a late request cannot delete the
// next key.
func (m *Semaphore) delete(ctx context.Context, k *ownerKey) (existed bool, err error) {
	r, err := m.s.c.Get(ctx, k.key, client.WithKeysOnly())
	if err != nil || len(r.Kvs) == 0 {
		return false, err
	}
	token := r.Kvs[0].CreateRevision
	if k.rev != 0 && k.rev != token {
		return false, nil
	}
	_, err = m.s.c.Unlock(ctx, &lockpb.UnlockRequest{Key: []byte(k.key), FencingToken: token, Lease: int64(m.s.id)})
	return err == nil, err
}

// Unlock releases the lock. Errors are those of [Mutex.Unlock].
func (m *Semaphore) Unlock(ctx context.Context) error {
	held, err := m.release(ctx, m.delete)
	return orNotHeld(held, err)
}

// IsOwner returns the condition that the session is a holder; see [Mutex.IsOwner].
func (m *Semaphore) IsOwner() client.Cmp { return m.isHolder() }

// WhileHeld returns a context that ends when the lock is lost or released; see [Mutex.WhileHeld].
func (m *Semaphore) WhileHeld(ctx context.Context) (context.Context, context.CancelFunc) {
	return m.whileHeld(ctx, ErrNotHeld)
}
