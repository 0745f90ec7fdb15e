package index

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
)

// churn puts random ones of some keys, from the revision after main on. It returns the last revision.
func churn(tree *Tree, rng *rand.Rand, main int64, keys, puts int) int64 {
	var key []byte
	for range puts {
		main++
		key = fmt.Appendf(key[:0], "/registry/pods/default/pod-%016d", rng.IntN(keys))
		if tree.Put(key, backend.Revision{Main: main}, 0, noRow); main%16 == 0 {
			tree.Snapshot()
		}
	}
	return main
}

func liveHeap() (objects, bytes int) {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapObjects), int(m.HeapAlloc)
}

// After any amount of churn, the index has few objects, and keeps no old slabs.
func TestSlabsUnderChurn(t *testing.T) {
	testenv.SkipLong(t)
	testenv.SkipSequential(t)
	const keys = 20_000
	objects, bytes := liveHeap()
	tree, rng, main := new(Tree), rand.New(rand.NewPCG(1, 2)), int64(0)
	for _, puts := range []int{4 * keys, keys / 3, 12 * keys, keys / 10, keys} {
		main = churn(tree, rng, main, keys, puts)
		for from := []byte{}; from != nil; {
			from = tree.Compact(from, main, 100, func(backend.CheckedRow) {})
		}
		if o, b := liveHeap(); o-objects > keys/2 || b-bytes > 190*keys {
			t.Errorf("after %d puts, %d keys have %d objects with %d bytes", main, keys, o-objects, b-bytes)
		}
	}
	runtime.KeepAlive(tree)
}

// BenchmarkCollection measures a garbage collection beside an index with about 800,000 keys.
func BenchmarkCollection(b *testing.B) {
	tree := new(Tree)
	churn(tree, rand.New(rand.NewPCG(1, 2)), 0, 1_000_000, 1_600_000)
	for b.Loop() {
		runtime.GC()
	}
	_, bytes := liveHeap()
	b.ReportMetric(float64(bytes)/float64(tree.Current().Live()), "B/key")
}

func BenchmarkChurn(b *testing.B) {
	for _, keys := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) { churn(new(Tree), rand.New(rand.NewPCG(1, 2)), 0, keys, b.N) })
	}
}

// The history of a key has little unused room, and is not copied for each put.
func TestHistoryGrowsInSmallSteps(t *testing.T) {
	e, copied := new(Entry), 0
	const puts = 10_000
	for main := range int64(puts) {
		next := e.put(backend.Revision{Main: main + 1}, 0)
		if n := len(next.older); cap(next.older) > n+n/2+2 {
			t.Fatalf("%d changes have room for %d", n, cap(next.older))
		}
		if cap(next.older) != cap(e.older) {
			copied += len(e.older)
		}
		e = next
	}
	if copied > 6*puts {
		t.Errorf("%d puts have copied %d changes", puts, copied)
	}
}
