package lock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestLargeQueues checks that callers cannot fill the memory by using data of any size as a queue, and that
// other queues keep working.
func TestLargeQueues(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		m := cluster(t, 1)[0]
		put := func(key string) {
			if _, err := m.node.Put(byMember, &rpcpb.PutRequest{Key: []byte(key), Value: make([]byte, 1<<20)}); err != nil {
				t.Fatal(err)
			}
		}
		observe := func(name string, ready chan<- struct{}) error {
			return m.Observe(t.Context(), []byte(name), func(LeaderChange) error { ready <- struct{}{}; return nil })
		}
		for i := range 63 {
			put(fmt.Sprintf("a/b/c/d/%d", i))
		}
		ended, ready := make(chan error, 4), make(chan struct{}, 100)
		fit := 0
		for _, name := range []string{"a", "a/b", "a/b/c", "a/b/c/d"} { // all contain the same data
			go func() { ended <- observe(name, ready) }()
			select {
			case <-ready:
				fit++
			case err := <-ended:
				if !errors.Is(err, errs.ErrResponseTooLarge) {
					t.Errorf("got %v", err)
				}
			}
		}
		if fit != 2 {
			t.Errorf("%d copies fit into the memory", fit)
		}
		m.lockAndUnlock("other")
		put("a/b/c/d/more")
		put("a/b/c/d/even more")
		for range fit { // the queue has grown too large
			if err := <-ended; !errors.Is(err, errs.ErrResponseTooLarge) {
				t.Errorf("got %v", err)
			}
		}
		if _, err := m.List(t.Context(), &coorddpb.ListLocksRequest{Name: []byte("a")}); !errors.Is(err, errs.ErrResponseTooLarge) {
			t.Errorf("List: %v", err)
		}
		m.lockAndUnlock("other")
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.copied != 0 || m.memory.Load() != 0 {
			t.Errorf("%d and %d bytes are still counted", m.copied, m.memory.Load())
		}
	})
}

// lockAndUnlock uses a lock for which another caller waits, so that there is a copy of its queue.
func (m *member) lockAndUnlock(name string) {
	m.t.Helper()
	alive := Connection{Alive: context.Background()}
	first, err := m.Lock(m.t.Context(), alive, &lockpb.LockRequest{Name: []byte(name)})
	if err != nil {
		m.t.Fatal(err)
	}
	second := make(chan error, 1)
	go func() {
		r, err := m.Lock(m.t.Context(), alive, &lockpb.LockRequest{Name: []byte(name)})
		if err == nil {
			_, err = m.Unlock(m.t.Context(), &lockpb.UnlockRequest{Key: r.GetKey()})
		}
		second <- err
	}()
	if _, err := m.Unlock(m.t.Context(), &lockpb.UnlockRequest{Key: first.GetKey()}); err != nil {
		m.t.Fatal(err)
	}
	if err := <-second; err != nil {
		m.t.Fatal(err)
	}
}

// A slow observer keeps only the latest of many large values in memory.
func TestSlowObserverMemory(t *testing.T) {
	o := &observer{wake: make(chan struct{}, 1)}
	for rev := range int64(100) {
		o.leaderChanged(rev+1, &kvpb.KeyValue{Key: []byte("e/1"), Value: make([]byte, 300<<10), CreateRevision: 1, ModRevision: rev + 1})
		size := int64(0)
		for _, c := range o.pending {
			size += sizeOf(c.Leader)
		}
		if size > maxPendingBytes || size != o.bytes || o.pending[len(o.pending)-1].Revision != rev+1 {
			t.Fatalf("revision %d: %d changes with %d bytes, counted %d", rev+1, len(o.pending), size, o.bytes)
		}
	}
}
