package recipe

import (
	"context"
	"sync"

	"github.com/coordd/coordd/client"
)

// consumed identifies a queue of values that is read through one client.
type consumed struct {
	c      *client.Client
	prefix string
}

// turn lets one call of Dequeue at a time use the cluster. All calls want the same key, so more would only collide.
type turn struct {
	taken chan struct{} // contains a value while a call has the turn
	calls int           // guarded by turns.mu
}

// turns has an entry for each queue with a running call of Dequeue.
var turns = struct {
	mu sync.Mutex
	of map[consumed]*turn
}{of: map[consumed]*turn{}}

// inTurn calls f when the earlier calls for a queue have returned. If ctx ends before, it returns the cause.
func inTurn(ctx context.Context, q consumed, f func() (string, error)) (string, error) {
	turns.mu.Lock()
	t := turns.of[q]
	if t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		turns.of[q] = t
	}
	t.calls++
	turns.mu.Unlock()
	defer func() {
		turns.mu.Lock()
		defer turns.mu.Unlock()
		if t.calls--; t.calls == 0 {
			delete(turns.of, q)
		}
	}()
	select {
	case t.taken <- struct{}{}:
		defer func() { <-t.taken }()
		return f()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}
