package lock

import (
	"context"
	"time"
)

// createGuard creates the session of a guard for a request with a lock delay, and sets it in k and
// in the mode of the request. The TTL is twice the delay, so that more than the delay always
// remains. A guard outlives the call, so it counts as an open call of the client by itself.
func (s *Service) createGuard(ctx context.Context, r *request, k *ownerKey) (err error) {
	if r.delay <= 0 {
		return nil
	}
	leave, err := s.enter(ctx)
	if err != nil {
		return err
	}
	seconds := int64((r.delay + time.Second - 1) / time.Second)
	// The guard must outlive the owner key, so its renewals do not depend on the caller's rights.
	k.guard, err = s.createSession(ctx, byMember, 2*seconds, Connection{Alive: context.Background()})
	if err != nil {
		leave()
		return err
	}
	k.guard.atEnd(leave)
	r.mode.guard = k.guard.id
	return nil
}

// dropGuard ends the guard of a key that does not need one.
func (s *Service) dropGuard(k *ownerKey) {
	if k.guard != nil {
		k.guard.revoke(false)
		k.guard = nil
	}
}

// runGuard starts a goroutine that ends the guard a delay after the owner key was deleted. Unlock
// ends the guard earlier. runGuard does nothing without a guard, and when it is called again.
func (s *Service) runGuard(k *ownerKey, delay time.Duration) {
	if k.guard == nil || k.guarded {
		return
	}
	k.guarded = true
	g := k.guard // a call that fails later sets k.guard to nil
	s.start(func() {
		if s.waitDeleted(k, g) {
			t := time.NewTimer(delay)
			defer t.Stop()
			select {
			case <-t.C:
			case <-g.done:
			case <-s.stopped.Done():
			}
		}
		if s.stopped.Err() != nil {
			g.abandon() // the lease expires, so that the restart of a member does not shorten the delay
			return
		}
		g.revoke(false)
	})
}

// waitDeleted waits until an owner key is deleted. It reports false if the service stops or the guard g ends
// first. The guard remains while the queue cannot be watched, as when a disk hangs.
func (s *Service) waitDeleted(k *ownerKey, g *session) bool {
	for !s.watchDeleted(k, g) {
		select {
		case <-time.After(retries.Max):
		case <-g.done:
			return false
		case <-s.stopped.Done():
			return false
		}
	}
	return true
}

// watchDeleted is like waitDeleted, but also reports false if the queue cannot be watched.
func (s *Service) watchDeleted(k *ownerKey, g *session) bool {
	c, err := s.openCopy(s.stopped, k.name)
	if err != nil {
		return false
	}
	defer s.closeCopy(c)
	sub := s.subscribe(c, k.key, k.create, false)
	defer s.unsubscribe(sub)
	for {
		select {
		case u := <-sub.updates:
			if u.err != nil {
				return false
			}
			if !u.held {
				return true
			}
		case <-g.done:
			return false
		case <-s.stopped.Done():
			return false
		}
	}
}
