package hosts

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/history"
)

// recorder writes all events to the ledger, which compares them with those of the other routes. It has a
// single watch, which the Go client must resume after each fault.
type recorder struct {
	route  *Route
	ledger *history.Ledger
	seen   atomic.Int64 // the last revision that it has received
}

// run records until ctx ends. A violation fails the test at once.
func (r *recorder) run(ctx context.Context) {
	r.seen.Store(history.FirstRevision - 1)
	watch := r.route.Native.Watch(ctx, "", client.WithPrefix(), client.WithRev(history.FirstRevision))
	defer watch.Close()
	for {
		response, err := watch.Next(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = r.record(response.Events)
		}
		if err != nil {
			r.route.d.t.Errorf("the watch, %s: %v", r.route.Name, err)
			return
		}
	}
}

// record adds the events of one response, whose revisions must follow the last one without a gap.
func (r *recorder) record(events []*kvpb.Event) error {
	for len(events) > 0 {
		rev := r.seen.Load() + 1
		var changes []history.Change
		for ; len(events) > 0 && events[0].Kv.ModRevision == rev; events = events[1:] {
			changes = append(changes, change(events[0]))
		}
		if changes == nil {
			return fmt.Errorf("received revision %d instead of %d", events[0].Kv.ModRevision, rev)
		}
		if err := r.ledger.Add(rev, changes, r.route.d.Site.Now(), r.route.Name); err != nil {
			return err
		}
		r.seen.Store(rev)
	}
	return nil
}

func change(e *kvpb.Event) history.Change {
	kv := e.Kv
	pair := history.Pair{Value: string(kv.Value), Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version, Lease: kv.Lease}
	return history.Change{Key: string(kv.Key), Deleted: e.Type == kvpb.Event_DELETE, Pair: pair}
}

// reached returns a probe for the arrival of a revision.
func (r *recorder) reached(rev int64) probe {
	return func(context.Context) error {
		if seen := r.seen.Load(); seen < rev {
			return fmt.Errorf("it is at revision %d of %d", seen, rev)
		}
		return nil
	}
}
