package backend

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// coldFile is the size from which on it matters whether a data file is in the page cache.
	coldFile = 16 << 20
	// coldSample is the least time between two looks at the page faults.
	coldSample = 10 * time.Millisecond
	// rareFaults is the time between two page faults from which on they hardly delay a reader.
	rareFaults = 50 * time.Millisecond
	// coldTime is how long a file counts as cold after many faults. Readers that fetch cause few, cold or not.
	coldTime = 10 * time.Second
)

// Cold reports whether parts of the file seem to be missing from the page cache. A reader of several rows should then
// call [View.Fetch]. Otherwise it would wait for the disk at each page, and get some hundred rows per second.
//
// Cold is a guess from the page faults of the whole process. A needless fetch costs processor time, and nothing else.
// Any goroutine may call it for every few rows.
func (b *Backend) Cold() bool { return b.total.Load() >= coldFile && b.faults.frequent(pageFaults) }

// faultRate notices when the process often waits for mapped pages. The zero value is ready to use.
type faultRate struct {
	last atomic.Pointer[faultSample] // nil before the first
	mu   sync.Mutex                  // is held while a sample is taken; nobody waits for it
}

// faultSample never changes.
type faultSample struct {
	at     time.Time
	faults int64
	until  time.Time // end of the time for which faults count as frequent
}

// frequent reports whether the result of count has risen quickly within the last coldTime.
func (r *faultRate) frequent(count func() int64) bool {
	last := r.last.Load()
	if (last == nil || time.Since(last.at) >= coldSample) && r.mu.TryLock() {
		defer r.mu.Unlock()
		s := &faultSample{at: time.Now(), faults: count()}
		if last = r.last.Load(); last != nil {
			if s.until = last.until; s.faults-last.faults > 1+int64(s.at.Sub(last.at)/rareFaults) {
				s.until = s.at.Add(coldTime)
			}
		}
		r.last.Store(s)
		last = s
	}
	return last != nil && last.at.Before(last.until)
}
