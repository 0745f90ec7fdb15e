package main

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/cmd/coordd/firstgc"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/mvcc/backend"
)

// By default, Go starts a collection when the heap has doubled. For a member with little data and
// thousands of requests per second, that is many times per second. The tuner lets the heap grow by
// the allocations of gcShortInterval, up to gcHeadroom, and by Go's usual 100 % if that is more. So the
// heap is limited to twice the live heap, or to the live heap plus gcHeadroom if that is more. A member
// with little load collects rarely anyway, and keeps Go's default. A live heap below gcFirstHeap can get more room,
// because Go also scales its minimum heap with the percentage.
//
// Each collection walks the whole index. With many keys and large values, that would take a quarter of the processor
// time. So a busy member with a large index and much data gets more room, see gcLoad.busyHeadroom.
const (
	gcHeadroom   = 18 << 20
	gcPercent    = 100 // Go's default, and the minimum
	gcMaxPercent = 1600
	// gcShortInterval is the time between collections from which a small heap needs no more room.
	gcShortInterval = time.Second / 4
	// gcInterval is the time that a busy member would like to have between collections, and gcMaxHeadroom the most
	// memory that it spends on that.
	gcInterval    = 8 * time.Second
	gcMaxHeadroom = 1 << 30
	// gcCheapScan is the size of the objects with pointers up to which a collection is cheap. Each further byte
	// justifies gcScanFactor bytes of room.
	gcCheapScan  = 8 << 20
	gcScanFactor = 32
	// gcFileShare is the size of the data file divided by the largest room for a busy member. Whoever stores little
	// expects a small process.
	gcFileShare = 12
	// gcLimitShare is the memory limit divided by the largest room for a busy member.
	gcLimitShare = 8
	// gcFirstHeap is the heap at Go's first collection, with a percentage of 100.
	gcFirstHeap = 4 << 20
	// indexExpansion is about the memory that a start needs for each byte of a saved index.
	indexExpansion = 10
)

// gcTuner sets the GC percentage after each collection. It has no goroutine: it allocates an
// unreachable object, and the runtime calls it when that object has been collected.
type gcTuner struct {
	file string // the data file

	mu      sync.Mutex // guards the fields below
	stopped bool
	current int // the GC percentage

	tuned     time.Time // the last call of tune
	allocated uint64    // bytes until then
}

// gcLoad describes the heap after a collection. All figures are bytes.
type gcLoad struct {
	live, scanned uint64 // scanned is the part with pointers
	perSecond     uint64 // allocations since the collection before
	// limit is the memory limit of the Go runtime.
	limit uint64
	file  uint64 // size of the data file
}

// smallHeadroom returns the room that the allocations of gcShortInterval need, up to gcHeadroom.
func (l gcLoad) smallHeadroom() uint64 {
	return min(l.perSecond/uint64(time.Second/gcShortInterval), gcHeadroom)
}

// busyHeadroom returns the room that the allocations of gcInterval need, as far as it is worth the memory.
func (l gcLoad) busyHeadroom() uint64 {
	worth := gcScanFactor * (max(l.scanned, gcCheapScan) - gcCheapScan)
	return min(l.perSecond*uint64(gcInterval/time.Second), worth, gcMaxHeadroom, l.limit/gcLimitShare, l.file/gcFileShare)
}

// sentinel is the object whose collection shows that the garbage collector has run.
type sentinel struct{ _ [16]byte }

// tuneGC starts a tuner for the member with a data directory, unless the environment configures the garbage collector.
func tuneGC(environ []string, dataDir string) *gcTuner {
	firstgc.Resume()
	t := &gcTuner{current: gcPercent, file: datadir.Dir{Root: dataDir}.Data()}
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
	file := fileBytes(t.file) // without the lock, since a disk that hangs must not block stop
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return
	}
	if p := percentFor(t.measure(file)); p != t.current {
		debug.SetGCPercent(p)
		t.current = p
	}
	runtime.AddCleanup(new(sentinel), (*gcTuner).tune, t)
}

// measure returns the load since its last call. The caller must hold t.mu.
func (t *gcTuner) measure(file uint64) gcLoad {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(s)
	load := gcLoad{
		live:    s[0].Value.Uint64(),
		scanned: s[1].Value.Uint64(),
		limit:   s[2].Value.Uint64(),
		file:    file,
	}
	now, allocated := time.Now(), s[3].Value.Uint64()
	// The lower bound lets the room of a small heap at most double with each collection. Otherwise a short burst, such
	// as the start, would get all of gcHeadroom, and a quiet member would later fill it.
	elapsed := max(now.Sub(t.tuned), gcShortInterval/2)
	load.perSecond = uint64(float64(allocated-t.allocated) / elapsed.Seconds())
	t.tuned = now
	t.allocated = allocated
	return load
}

// expectIndex postpones the next collection until the heap has room for the saved
// index, if there is one. Loading it leaves little garbage, so earlier collections only cost time.
func (t *gcTuner) expectIndex() {
	size := fileBytes(backend.IndexPath(t.file))
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := int(min(size/(gcFirstHeap/100/indexExpansion), math.MaxInt32)); !t.stopped && p > t.current {
		debug.SetGCPercent(p)
		t.current = p
	}
}

// fileBytes returns the size of a file, or 0 if it is missing.
func fileBytes(path string) uint64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return uint64(info.Size())
}

// percentFor returns the percentage for a load. It is a multiple of 50, so
// that it rarely changes: each change stops all goroutines for a moment.
func percentFor(l gcLoad) int {
	const step = 50
	p := max(l.smallHeadroom(), l.busyHeadroom()) * 100 / max(l.live, 1)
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
