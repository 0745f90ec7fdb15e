package main

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/mvcc/backend"
)

// By default, Go starts a collection when the heap has doubled. For a member with little data and
// thousands of requests per second, that is many times per second. The tuner lets the heap grow by
// at least gcHeadroom, and by Go's usual 100 % if that is more. So the heap is limited to twice the
// live heap, or to the live heap plus gcHeadroom if that is more.
const (
	gcHeadroom   = 14 << 20
	gcPercent    = 100 // Go's default, and the minimum
	gcMaxPercent = 1600
	liveMetric   = "/gc/heap/live:bytes"
	// gcFirstHeap is the heap at Go's first collection, with a percentage of 100.
	gcFirstHeap = 4 << 20
	// indexExpansion is about the memory that a start needs for each byte of a saved index.
	indexExpansion = 10
)

// gcTuner sets the GC percentage after each collection. It has no goroutine: it allocates an
// unreachable object, and the runtime calls it when that object has been collected.
type gcTuner struct {
	mu      sync.Mutex // guards the fields below
	stopped bool
	current int // the GC percentage
}

// sentinel is the object whose collection shows that the garbage collector has run.
type sentinel struct{ _ [16]byte }

// tuneGC starts a tuner, unless the environment configures the garbage collector.
func tuneGC(environ []string) *gcTuner {
	t := &gcTuner{current: gcPercent}
	for _, e := range environ {
		if strings.HasPrefix(e, "GOGC=") || strings.HasPrefix(e, "GOMEMLIMIT=") {
			t.stopped = true
			return t
		}
	}
	t.tune()
	return t
}

// tune sets the percentage for the current heap, and arranges the call after the next collection.
func (t *gcTuner) tune() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return
	}
	sample := []metrics.Sample{{Name: liveMetric}}
	metrics.Read(sample)
	if p := percentFor(sample[0].Value.Uint64()); p != t.current {
		debug.SetGCPercent(p)
		t.current = p
	}
	runtime.AddCleanup(new(sentinel), (*gcTuner).tune, t)
}

// expectIndex postpones the next collection until the heap has room for the saved index of a data
// directory, if there is one. Loading it leaves little garbage, so earlier collections only cost time.
func (t *gcTuner) expectIndex(dataDir string) {
	info, err := os.Stat(backend.IndexPath(datadir.Dir{Root: dataDir}.Data()))
	if err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := int(min(info.Size()/(gcFirstHeap/100/indexExpansion), math.MaxInt32)); !t.stopped && p > t.current {
		debug.SetGCPercent(p)
		t.current = p
	}
}

// percentFor returns the percentage for a live heap of the given size. It is a multiple of 50, so
// that it rarely changes: each change stops all goroutines for a moment.
func percentFor(live uint64) int {
	const step = 50
	p := gcHeadroom * 100 / max(live, 1)
	return int(min(max(p/step*step, gcPercent), gcMaxPercent))
}

// stop restores Go's default.
func (t *gcTuner) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.stopped {
		t.stopped = true
		debug.SetGCPercent(gcPercent)
	}
}
