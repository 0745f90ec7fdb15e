package watch

import (
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// fetchEvents is the number of events whose previous pairs are read together. On a busy disk, the number of waits
// decides how fast a watcher catches up.
const fetchEvents = 4 * backend.FetchRows

// fetchPrev is called before event i is delivered. From time to time, it has the previous pairs of the next events read
// together, for the watchers in x that are served. If the pairs are on the disk and are read one by one, a live
// watcher delays all writes, and one that lags never catches up.
func fetchPrev(store *mvcc.Store, x *index, events []*event, i int, served func(*watcher) bool) {
	if i%fetchEvents != 0 {
		return
	}
	store.Fetch(func(yield func([]byte, mvcc.RangeOptions) bool) {
		for _, e := range events[i:min(i+fetchEvents, len(events))] {
			needed := false
			x.match(e.key, func(w *watcher) { needed = needed || w.prevKV && served(w) && w.wants(e) })
			if needed && !e.created && !yield(e.key, mvcc.RangeOptions{Rev: e.rev - 1}) {
				return
			}
		}
	})
}
