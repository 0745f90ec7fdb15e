package backend

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// coldSample is the least time between two looks at the page faults.
	coldSample = 10 * time.Millisecond
	// rareFaults is the time between two page faults from which on they hardly delay a reader. Besides these, fewFaults
	// in a faultWindow do not count.
	rareFaults  = 50 * time.Millisecond
	fewFaults   = 8
	faultWindow = time.Second
	// coldTime is how long a file counts as cold after many faults. Readers that fetch cause few, cold or not.
	coldTime = 10 * time.Second
)

// Cold reports whether parts of the file seem to be missing from the page cache. A reader of several rows should then
// call [View.Fetch]. Otherwise it would wait for the disk at each page, and get some hundred rows per second.
//
// Cold is a guess from the page faults of the whole process. A needless fetch costs processor time, and may read
// the leaves of FetchRows rows in vain. Any goroutine may call it for every few rows.
func (b *Backend) Cold() bool {
	return b.total.Load() >= b.o.Limits.ColdFile && b.faults.frequent(b.o.PageFaults)
}

// faultRate notices when the process often waits for mapped pages. The zero value is ready to use.
type faultRate struct {
	last atomic.Pointer[faultSample] // nil before the first
	mu   sync.Mutex                  // is held while a sample is taken; nobody waits for it
}

// faultSample never changes once it is stored.
type faultSample struct {
	at    time.Time
	since time.Time // begin of the window
	// faults is the number of page faults before the window.
	faults int64
	until  time.Time // end of the time for which faults count as frequent
}

// frequent reports whether the result of count has risen quickly within the last coldTime.
func (r *faultRate) frequent(count func() int64) bool {
	last := r.last.Load()
	if (last == nil || time.Since(last.at) >= coldSample) && r.mu.TryLock() {
		defer r.mu.Unlock()
		last = r.last.Load().next(time.Now(), count())
		r.last.Store(last)
	}
	return last != nil && last.at.Before(last.until)
}

// next returns the sample after s, which may be nil.
func (s *faultSample) next(now time.Time, faults int64) *faultSample {
	n := &faultSample{at: now, since: now, faults: faults}
	if s == nil {
		return n
	}
	n.until = s.until
	if window := now.Sub(s.since); faults-s.faults > fewFaults+int64(window/rareFaults) {
		n.until = now.Add(coldTime)
	} else if window < faultWindow {
		n.since = s.since
		n.faults = s.faults
	}
	return n
}
