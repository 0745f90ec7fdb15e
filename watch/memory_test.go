package watch

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// heap returns the bytes of reachable memory.
func heap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first moves what pools hold to their victims
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// puts returns one put for each key, in revisions from rev on.
func puts(t testing.TB, rev int64, value []byte, keys ...string) []mvcc.Event {
	out := make([]mvcc.Event, len(keys))
	for i, k := range keys {
		kv := &kvpb.KeyValue{Key: []byte(k), Value: value, CreateRevision: rev, ModRevision: rev, Version: 1}
		out[i] = mvcc.Event{Rev: mvcc.Revision{Main: rev}, Key: kv.Key, Row: marshal(t, kv), Version: 1}
		rev++
	}
	return out
}

// TestQueueMemory checks that a queued event keeps nothing else of its batch in memory.
func TestQueueMemory(t *testing.T) {
	d := testDB(t, Options{RingBytes: 1})
	s := d.open(StreamOptions{})
	defer s.Close()
	create(t, s, CreateOptions{Key: []byte("watched")})
	before, rev := heap(), d.rev
	for range 100 {
		events := append(puts(t, rev+1, make([]byte, 1<<20), "other"), puts(t, rev+2, nil, "watched")...)
		rev += 2
		d.hub.Publish(rev, events)
	}
	if held := heap() - before; held > 10<<20 {
		t.Errorf("%d small events in a queue hold %d bytes", d.hub.Stats().Pending, held)
	}
	if n := d.hub.Stats().Pending; n != 100 {
		t.Errorf("%d events wait, want 100", n)
	}
}

// TestPreviousMemory checks that the bounds of the ring, of queues and of responses include previous pairs.
func TestPreviousMemory(t *testing.T) {
	const keys, size, bound = 400, 100 << 10, 1 << 20
	d := testDB(t, Options{RingBytes: bound, QueueBytes: bound, PassBytes: bound})
	value := strings.Repeat("v", size)
	for i := range keys {
		d.put(fmt.Sprintf("k%03d", i), value)
	}
	slow, fast := d.open(StreamOptions{}), d.open(StreamOptions{})
	defer slow.Close()
	defer fast.Close()
	for _, s := range []*reading{slow, fast} {
		create(t, s, CreateOptions{Key: []byte("k"), End: []byte("l"), PrevKV: true})
	}
	for i := range keys {
		d.txn(op{key: fmt.Sprintf("k%03d", i), del: true})
	}
	// The committer must not hold values while the heap is measured.
	d.index++
	if err := d.backend.Commit(backend.Position{Index: d.index, Term: 1}, true); err != nil {
		t.Fatal(err)
	}
	before := heap()
	d.publish() // all deletes are one batch
	if held := heap() - before; held > 10*bound {
		t.Errorf("after the deletes, the hub holds %d bytes", held)
	}
	ctx := within10s(t)
	for n := 0; n < keys; {
		got, err := fast.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for i := range got {
			if got[i].wireSize() > bound {
				t.Errorf("a response has %d bytes, the limit is %d", got[i].wireSize(), bound)
			}
			events, err := got[i].Events()
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				if len(e.PrevKv.GetValue()) != size {
					t.Fatalf("the previous pair of %s has %d bytes", e.Kv.Key, len(e.PrevKv.GetValue()))
				}
				n++
			}
		}
	}
	quiet(t, fast)
	if held := heap() - before; held > 10*bound {
		t.Errorf("after one stream was read, the hub holds %d bytes", held)
	}
}

// The ring is short while all watchers are live, and has its full size for a watcher that lags.
func TestRingGrowsForLaggingWatchers(t *testing.T) {
	const ringBytes = 64 << 10
	d := testDB(t, Options{RingBytes: ringBytes, QueueBytes: 1})
	s := d.hub.Open(StreamOptions{})
	create(t, s, CreateOptions{Key: []byte("watched")})
	fill := func(key string) int {
		for range 100 {
			d.put(key, string(make([]byte, 1<<10)))
		}
		d.hub.mu.Lock()
		defer d.hub.mu.Unlock()
		return d.hub.ring.bytes
	}
	if size := fill("other"); size == 0 || size > ringBytes/restShare {
		t.Errorf("without lagging watchers, the ring has %d bytes", size)
	}
	if size := fill("watched"); size < ringBytes*9/10 || size > ringBytes {
		t.Errorf("with a lagging watcher, the ring has %d bytes", size)
	}
}
