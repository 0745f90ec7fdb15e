package manual

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/cluster"
)

// writerPrefix is within the rights of the user in docs/secret.md.
const writerPrefix = "/shop/key/"

// writer puts one new key after another. Only the goroutine of the test calls its methods.
type writer struct {
	t       *testing.T
	end     context.CancelFunc
	running sync.WaitGroup

	mu           sync.Mutex // guards the fields below
	acknowledged []string
	unknown      int // number of writes with an unknown outcome
	longest      time.Duration
}

// start stops the writes through the previous client, and starts those through c.
func (w *writer) start(c *client.Client) {
	w.stop()
	ctx, end := context.WithCancel(context.Background())
	w.end = end
	w.running.Go(func() {
		for ctx.Err() == nil && w.put(c) {
			time.Sleep(5 * time.Millisecond)
		}
	})
}

// put writes a key, and reports whether the test can continue.
func (w *writer) put(c *client.Client) bool {
	ctx, cancel := context.WithTimeout(context.Background(), cluster.StartLimit)
	defer cancel()
	key, begin := fmt.Sprint(writerPrefix, w.count()), time.Now()
	_, err := c.Put(ctx, key, "")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, time.Since(begin))
	switch {
	case err == nil:
		w.acknowledged = append(w.acknowledged, key)
	case errors.Is(err, client.ErrUnknownOutcome) && ctx.Err() == nil:
		w.unknown++
	default:
		w.t.Errorf("put %s: %v", key, err)
		return false
	}
	return true
}

func (w *writer) stop() {
	if w.end != nil {
		w.end()
	}
	w.running.Wait()
}

// count returns the number of acknowledged writes.
func (w *writer) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acknowledged)
}

// awaitWrite waits until a write that began after the call is acknowledged.
func (w *writer) awaitWrite() {
	w.t.Helper()
	want := w.count() + 2
	cluster.Eventually(w.t, cluster.StartLimit, func() error {
		if w.count() < want {
			return errors.New("the cluster accepts no writes")
		}
		return nil
	})
}

// check checks that all acknowledged writes are in the cluster. The writer must be stopped.
func (w *writer) check(c *client.Client) {
	w.t.Logf("%d writes were acknowledged, %d had an unknown outcome, and the longest took %v", len(w.acknowledged), w.unknown, w.longest)
	r, err := c.Get(w.t.Context(), writerPrefix, client.WithPrefix())
	if err != nil {
		w.t.Fatal(err)
	}
	stored := map[string]bool{}
	for _, kv := range r.Kvs {
		stored[string(kv.Key)] = true
	}
	for _, key := range w.acknowledged {
		if !stored[key] {
			w.t.Errorf("%s is lost", key)
		}
	}
}
