package concurrency

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/internal/attempt"
)

// slot is what a session remembers of one of its owner keys. A call that uses the key reserves the
// slot until the key is deleted.
type slot struct {
	key     string
	attempt *attempt.Key

	reserved bool // guarded by the mutex of slots
	// cleaned is closed when the key that a failed call has left behind is deleted. It is nil as
	// long as a caller uses the slot. It is guarded by the mutex of slots.
	cleaned chan struct{}
}

// slots are the slots of a session.
type slots struct {
	cleaners sync.WaitGroup

	mu    sync.Mutex // guards all below
	byKey map[string]*slot
	ended bool // no cleaner may be started any more
}

// reserve returns the slot of an owner key. It returns ErrInUse if the session uses the key
// already. If an earlier call has failed, reserve waits until the key of that call is deleted.
func (s *Session) reserve(ctx context.Context, key string) (*slot, error) {
	for {
		sl, cleaned := s.slots.reserve(key, func() *attempt.Key {
			i := strings.LastIndexByte(key, '/')
			name, lease := key[:i], key[i:]
			// The second name is for clients that may only write below the name of the lock.
			return attempt.New(s.c, key, []string{name + ".attempts" + lease, name + "/attempts" + lease}, client.WithLease(s.id))
		})
		if sl != nil {
			return sl, nil
		}
		if cleaned == nil {
			return nil, fmt.Errorf("%w: key %q", ErrInUse, key)
		}
		select {
		case <-cleaned:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-s.ctx.Done():
			return nil, s.Err()
		}
	}
}

// reserve returns the slot of a key if it is free. Otherwise it returns the channel that is closed
// when the slot has been cleaned up, or nil if a caller uses the slot.
func (l *slots) reserve(key string, newAttempt func() *attempt.Key) (free *slot, cleaned <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sl := l.byKey[key]
	if sl == nil {
		sl = &slot{key: key, attempt: newAttempt()}
		l.byKey[key] = sl
	}
	if sl.reserved {
		return nil, sl.cleaned
	}
	sl.reserved = true
	return sl, nil
}

// release ends the reservation of a slot whose key does not exist any more.
func (l *slots) release(sl *slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sl.reserved = false
	if sl.cleaned != nil {
		close(sl.cleaned)
		sl.cleaned = nil
	}
	if !sl.attempt.Known() {
		delete(l.byKey, sl.key)
	}
}

// cleanUp removes the key of a failed call with a function, and then releases the slot. ctx may
// have ended. If that takes too long, cleanUp returns, and the session continues until it ends.
func (s *Session) cleanUp(ctx context.Context, sl *slot, remove func(context.Context) error) {
	if s.singleUse {
		return
	}
	s.slots.mu.Lock()
	sl.cleaned = make(chan struct{})
	s.slots.mu.Unlock()
	ctx, cancel := cleanup(ctx)
	defer cancel()
	if remove(ctx) == nil {
		s.slots.release(sl)
		return
	}
	s.cleanUpLater(sl, remove)
}

// cleanUpLater is cleanUp in a goroutine of the session.
func (s *Session) cleanUpLater(sl *slot, remove func(context.Context) error) {
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	if s.slots.ended || s.ctx.Err() != nil {
		return // the key ends with the lease, and the session reserves nothing any more
	}
	if sl.cleaned == nil {
		sl.cleaned = make(chan struct{})
	}
	s.slots.cleaners.Go(func() {
		defer s.slots.release(sl)
		for n := 0; s.ctx.Err() == nil; n++ {
			ctx, cancel := context.WithTimeout(s.ctx, cleanupTime)
			err := remove(ctx)
			cancel()
			if err == nil || retries.Wait(s.ctx, n) != nil {
				return
			}
		}
	})
}

// wait waits until the goroutines of cleanUpLater have ended. The session must have ended.
func (l *slots) wait() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	l.cleaners.Wait()
}
