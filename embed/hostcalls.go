package embed

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
)

// hostCalls tracks the calls of Config.Handlers and Config.Services. They run code of the host, which is the program
// that embeds the node. That code may ignore its context, or call Node.Close itself, so the node never waits for it
// without a limit.
type hostCalls struct {
	// stopped ends when stop is called.
	stopped context.Context
	cancel  context.CancelFunc
	// idle is closed when stopped has ended and no call runs.
	idle chan struct{}

	mu      sync.Mutex // guards running and the end of stopped
	running int
}

func newHostCalls() *hostCalls {
	h := &hostCalls{idle: make(chan struct{})}
	h.stopped, h.cancel = context.WithCancel(context.Background())
	return h
}

// enter counts a call, unless the node has stopped. After a nil error, the caller must call leave.
func (h *hostCalls) enter() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped.Err() != nil {
		return errs.ErrStopped
	}
	h.running++
	return nil
}

// leave counts the end of a call.
func (h *hostCalls) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
	if h.running == 0 && h.stopped.Err() != nil {
		close(h.idle)
	}
}

// stop refuses all later calls, and tells the running ones to end.
func (h *hostCalls) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == 0 && h.stopped.Err() == nil {
		close(h.idle)
	}
	h.cancel()
}

// wait reports whether all calls have returned within the timeout. Call it after stop.
func (h *hostCalls) wait(timeout time.Duration) bool {
	select {
	case <-h.idle:
		return true
	case <-time.After(timeout):
		return false
	}
}

// enterHost is [hostCalls.enter], but also refuses a call until the start of the member has a result.
func (f *front) enterHost() error {
	select {
	case <-f.started:
		return f.host.enter()
	default:
		return errors.New(f.notReady())
	}
}
