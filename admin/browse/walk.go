package browse

import (
	"context"
	"errors"
	"sync"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/fanout"
)

const (
	// The first window of a walk has firstWindow revisions. After a window with few events, the next one
	// is windowGrowth times as large.
	firstWindow  = 64
	windowGrowth = 8
	// crowd is the number of small events above which a window is crowded. An event counts once more for
	// each eventBytes of its key and value.
	crowd      = 10_000
	eventBytes = 1024
	// rowsPerEvent is about the number of rows that a server skips in the time in which it sends one event.
	rowsPerEvent = 16
)

// errCrowded ends the watches of a crowded window.
var errCrowded = errors.New("the window has too many events")

// HistoryWalk is the position of a search that goes back through the history, window by window. A new walk
// needs only Last. Its fields are all its state, so another process can continue it.
type HistoryWalk struct {
	Last    int64 // newest revision that is not searched yet
	Window  int64 // number of revisions in the next window; 0 for the first size
	Crowded int64 // revision at which the previous step was given up, or 0
}

// Step calls visit for the events in the next window, and moves the walk before it. The window begins
// at oldest or later, and current is the revision of the cluster. The calls of visit do not overlap. The
// events of each set are in order, and the sets must have no key in common. The options apply to the watches.
//
// Step reports whether it has visited the whole window. If not, the caller must drop these events. The
// next step then has a smaller window. After an error, the walk is unchanged.
func (w *HistoryWalk) Step(
	ctx context.Context,
	sets []HistoryKeys,
	oldest, current int64,
	visit func(*kvpb.Event),
	opts ...client.WatchOption,
) (whole bool, err error) {
	window := w.Window
	if window <= 0 {
		window = firstWindow
	}
	window = min(window, w.Last-oldest+1)
	first := w.Last - window + 1
	// A smaller window may be empty, and its watch then reads all rows up to the current revision. So
	// the further back a window is, the more events are worth reading.
	limit := crowd + (current-w.Last)/rowsPerEvent
	var mu sync.Mutex // guards cost, crowded and the calls of visit
	var cost, crowded int64
	err = fanout.Do(ctx, sets, func(ctx context.Context, set HistoryKeys) error {
		f, previous := set.Follow(ctx, first, opts...), first
		defer f.Close()
		return f.Until(ctx, w.Last, func(e *kvpb.Event) error {
			mu.Lock()
			defer mu.Unlock()
			rev := e.Kv.ModRevision
			if cost > limit && previous < rev && rev < w.Last {
				crowded = rev
				return errCrowded
			}
			cost, previous = cost+1+int64(len(e.Kv.Key)+len(e.Kv.Value))/eventBytes, rev
			visit(e)
			return nil
		})
	})
	switch {
	case errors.Is(err, errCrowded): // the newer half of the rest
		w.Window = (w.Last-crowded)/2 + 1
		w.Crowded = crowded
		return false, nil
	case err != nil:
		return false, err
	case 0 < w.Crowded && w.Crowded < first: // the older half
		window = first - w.Crowded
	case cost < limit/windowGrowth:
		window *= windowGrowth
	}
	*w = HistoryWalk{Last: first - 1, Window: window}
	return true, nil
}
