package dial

import (
	"context"
	"io"
	"sync"
	"time"
)

// keepUnused is the time for which the result of a slow attempt can be used. A server closes a silent connection.
const keepUnused = 2 * time.Second

// attempt is a call that opens something, on a goroutine of its own.
type attempt[T io.Closer] struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
	ended  time.Time
	value  T
	err    error
}

func launch[T io.Closer](ctx context.Context, open func(context.Context) (T, error)) *attempt[T] {
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt[T]{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		defer cancel()
		a.value, a.err = open(ctx)
		a.ended = time.Now()
	}()
	return a
}

// discard ends the attempt, waits for it, and closes what it has opened.
func (a *attempt[T]) discard() {
	a.cancel()
	<-a.done
	if a.err == nil {
		_ = a.value.Close() // nobody has used it
	}
}

func (a *attempt[T]) finished() bool {
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// Attempts are the repeated attempts to connect to one server. One attempt that has timed out continues, for up to
// [Longest], and a later call gets its result. So a slow server is reached as early as without a limit, and a server
// that returns is reached as early as with a short one. The zero value is ready for use, by any goroutine.
type Attempts[T io.Closer] struct {
	mu   sync.Mutex
	slow *attempt[T] // has timed out, and no call waits for it; or nil
}

// Try calls open, and returns its result or that of an earlier call, whichever succeeds first. If the time of ctx is
// over and open continues, the error is exactly [context.DeadlineExceeded]. open must respect its own context.
func (s *Attempts[T]) Try(ctx context.Context, open func(context.Context) (T, error)) (T, error) {
	slow := s.swap(nil)
	switch {
	case slow == nil:
	case !slow.finished():
		return s.tryBeside(ctx, slow, open)
	case slow.err == nil && time.Since(slow.ended) < keepUnused:
		return slow.value, nil
	default:
		slow.discard()
	}
	a := launch(context.WithoutCancel(ctx), func(ctx context.Context) (T, error) {
		ctx, cancel := context.WithTimeout(ctx, Longest)
		defer cancel()
		return open(ctx)
	})
	select {
	case <-a.done:
		return a.value, a.err
	case <-ctx.Done():
	}
	if expired(ctx) {
		s.keep(a)
	} else {
		a.discard()
	}
	var none T
	return none, ctx.Err()
}

// tryBeside makes an attempt that ends with ctx, while a slow one continues.
func (s *Attempts[T]) tryBeside(ctx context.Context, slow *attempt[T], open func(context.Context) (T, error)) (T, error) {
	fresh := launch(ctx, open)
	select {
	case <-slow.done:
		if slow.err == nil {
			fresh.discard()
			return slow.value, nil
		}
		<-fresh.done
	case <-fresh.done:
		if fresh.err == nil {
			slow.discard()
		} else {
			s.keep(slow)
		}
	}
	return fresh.value, fresh.err
}

// Drop ends the attempt that continues, and waits for it. The owner calls it after the last Try, and when the address
// of the server changes.
func (s *Attempts[T]) Drop() { s.keep(nil) }

func (s *Attempts[T]) keep(a *attempt[T]) {
	if old := s.swap(a); old != nil {
		old.discard()
	}
}

func (s *Attempts[T]) swap(a *attempt[T]) (old *attempt[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old = s.slow
	s.slow = a
	return old
}
