package lock

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func (m *member) copyOf(name string) *queueCopy {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.copies[name]
}

// The copy of a long queue serves one call after another. It ends when it is unused or the queue is short.
func TestCopyOfLongQueueLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		read := func() *lockpb.LockResponse {
			return m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: m.lease(3600), Shared: true})
		}
		for range shortQueue {
			read()
		}
		last := read()
		first := m.copyOf("l")
		time.Sleep(linger - time.Second)
		m.mustUnlock(read())
		time.Sleep(linger - time.Second)
		if first == nil || m.copyOf("l") != first {
			t.Fatal("the copy has not stayed")
		}
		time.Sleep(2 * time.Second)
		if m.copyOf("l") != nil {
			t.Fatal("the unused copy has stayed")
		}
		m.mustUnlock(read())
		m.mustUnlock(last)
		m.settle()
		if m.copyOf("l") != nil || m.memory.Load() != 0 {
			t.Errorf("the copy of a short queue has stayed, or its %d bytes", m.memory.Load())
		}
	})
}

// The key of a reader in a long queue is not deferred until the next write, because the reader does not have to wait.
func TestReaderBesideManyIsNotDeferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		deferred := &deferring{Store: m.store}
		m.store = deferred
		for range 2 * shortQueue {
			m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: m.lease(3600), Shared: true})
		}
		if deferred.writes > 0 {
			t.Errorf("%d writes were deferred", deferred.writes)
		}
	})
}

// deferring counts the deferred writes of one caller.
type deferring struct {
	Store
	writes int
}

func (d *deferring) TxnLater(ctx context.Context, r *rpcpb.TxnRequest) (*rpcpb.TxnResponse, error) {
	d.writes++
	return d.Store.TxnLater(ctx, r)
}

// A try sees what has just happened at another member, although it uses the copy.
func TestTryInLongQueueIsCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ms := cluster(t, 3)
		const limit = 2 * shortQueue
		try := func(m *member) *lockpb.LockResponse {
			return m.mustLock(&lockpb.LockRequest{Name: []byte("l"), Lease: m.lease(3600), Limit: limit, Try: true})
		}
		var holders []*lockpb.LockResponse
		for i := range limit {
			holders = append(holders, try(ms[i%3]))
		}
		for i, holder := range holders {
			if i%4 == 0 {
				ms[0].mustLock(ask1(fmt.Sprint("l/", i), holder.Lease))
			}
			if full := try(ms[i%3]); !holder.Acquired || full.Acquired {
				t.Fatalf("holder %d: %v; one more: %v", i, holder, full)
			}
			ms[i%3].mustUnlock(holder)
			if !try(ms[(i+1)%3]).Acquired {
				t.Fatalf("the place of holder %d is not free", i)
			}
		}
	})
}

// The first key is found behind many keys of longer names.
func TestReadFirstBehindOtherQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		lease := m.lease(3600)
		for i := range shortQueue + 1 {
			m.mustLock(ask1(fmt.Sprint("l/", i), lease))
		}
		if first, _, err := m.readFirst(bg(t), []byte("l")); first != nil || err != nil {
			t.Fatalf("got %v, %v from an empty queue", first, err)
		}
		held := m.mustLock(ask1("l", lease))
		first, _, err := m.readFirst(bg(t), []byte("l"))
		if must.OK(t, err); !slices.Equal(first.GetKey(), held.Key) {
			t.Errorf("got %v, want %s", first, held.Key)
		}
	})
}

// After any changes, also of modes and leases, a queue has the holders of one that is built anew.
func TestQueueTracksItsHolders(t *testing.T) {
	modes := []mode{{}, {shared: true}, {shared: true}, {limit: 3}, {limit: 3}, {limit: 2}}
	rapid.Check(t, func(t *rapid.T) {
		q := newQueue(nil)
		for range 100 {
			key := fmt.Sprint(rapid.IntRange(0, 7).Draw(t, "key"))
			if rapid.IntRange(0, 2).Draw(t, "action") == 0 {
				q.remove(key)
			} else {
				m := rapid.SampledFrom(modes).Draw(t, "mode")
				kv := newKV(key, rapid.Int64Range(1, 4).Draw(t, "create"), 0)
				m.guards = rapid.Int64Range(0, 2).Draw(t, "guards")
				kv.Value = m.value()
				kv.Lease = rapid.Int64Range(1, 2).Draw(t, "lease")
				q.put(kv)
			}
			var kvs []*kvpb.KeyValue
			for _, k := range q.keys {
				kvs = append(kvs, k.kv)
			}
			want := newQueue(kvs)
			if q.holders() != want.holders() || !slices.EqualFunc(q.active, want.active, func(a, b *queueKey) bool {
				return a.kv == b.kv
			}) {
				t.Fatalf("%d holders, want %d, or other active keys, in %v", q.holders(), want.holders(), kvs)
			}
		}
	})
}
