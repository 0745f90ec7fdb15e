package browse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/fanout"
)

// HistoryQuery selects versions.
type HistoryQuery struct {
	From     int64 // first revision; 0 for the oldest one
	To       int64 // last revision; 0 for the current one
	Limit    int   // number of the newest versions; 0 for all
	KeysOnly bool  // omit values and previous versions
}

// History is the result of a query, without its versions.
type History struct {
	Revision  int64 // last revision that is included
	Compacted int64 // compacted revision, or 0 if the history is complete
	More      bool  // the limit leaves out older versions

	keys     HistoryKeys
	keysOnly bool
	from     int64
	// survivors are versions from before the compacted revision. They lack their values, and the oldest is first.
	survivors []*kvpb.KeyValue
	// start is the revision of the first event. If startEvents is not 0, only that many of its last events are listed.
	start       int64
	startEvents int
	// tail is the number of last events that are needed of any revision; 0 for all.
	tail int64
}

// List finds the versions that q selects.
func (k HistoryKeys) List(ctx context.Context, q HistoryQuery) (*History, error) {
	_, current, err := k.Count(ctx, 0)
	if err != nil {
		return nil, err
	}
	l := &History{
		Revision: cmp.Or(q.To, current),
		keys:     k,
		keysOnly: q.KeysOnly,
		from:     q.From,
	}
	if l.Revision > current {
		return nil, fmt.Errorf("cannot read revision %d, because the cluster is at revision %d: %w", q.To, current, errs.ErrFutureRev)
	}
	if l.Compacted, err = k.Compacted(ctx); err != nil {
		return nil, err
	}
	if q.To == 0 {
		l.Revision = max(l.Revision, l.Compacted)
	}
	if l.Revision < l.Compacted {
		return nil, fmt.Errorf("cannot read revision %d, because the history begins at revision %d: %w", q.To, l.Compacted, errs.ErrCompacted)
	}
	l.start = min(max(l.Compacted, q.From, 1), l.Revision+1)
	events := 0
	if q.Limit > 0 {
		if events, err = l.findStart(ctx, q.Limit, current); err != nil {
			return nil, err
		}
	}
	if l.Compacted > q.From && !l.More {
		room := -1
		if q.Limit > 0 {
			room = q.Limit - events
		}
		if err := l.findSurvivors(ctx, room); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// findStart moves the start to the first of the newest limit events, and returns their number.
func (l *History) findStart(ctx context.Context, limit int, current int64) (events int, err error) {
	oldest := l.start
	l.start = l.Revision + 1
	l.tail = int64(limit) + 1 // one more event shows that older ones exist
	for w := (HistoryWalk{Last: l.Revision}); w.Last >= oldest && !l.More; {
		var newest []int64 // the revision of each event in this window
		more := false
		whole, err := w.Step(ctx, []HistoryKeys{l.keys}, oldest, max(current, l.Revision), func(e *kvpb.Event) {
			if newest = append(newest, e.Kv.ModRevision); events+len(newest) > limit {
				newest, more = newest[1:], true
			}
		}, client.WithTail(l.tail))
		if err != nil {
			return 0, err
		}
		if !whole {
			continue
		}
		if events, l.More = events+len(newest), more; len(newest) > 0 {
			l.start = newest[0]
			l.startEvents, _ = slices.BinarySearch(newest, l.start+1)
		}
	}
	return events, nil
}

// findSurvivors finds the newest n survivors, or all if n is negative.
func (l *History) findSurvivors(ctx context.Context, n int) error {
	trim := func() {
		slices.SortFunc(l.survivors, func(a, b *kvpb.KeyValue) int {
			return cmp.Or(cmp.Compare(a.ModRevision, b.ModRevision), bytes.Compare(a.Key, b.Key))
		})
		if n >= 0 && len(l.survivors) > n {
			l.survivors = slices.Delete(l.survivors, 0, len(l.survivors)-n)
			l.More = true
		}
	}
	for kv, err := range l.keys.At(ctx, l.Compacted, client.WithKeysOnly()) {
		if err != nil {
			return err
		}
		if l.from <= kv.ModRevision && kv.ModRevision < l.Compacted {
			l.survivors = append(l.survivors, kv)
		}
		if n >= 0 && len(l.survivors)/2 > n {
			trim()
		}
	}
	trim()
	return nil
}

// Each calls visit for the versions, oldest first and in groups.
// A survivor appears as a put. PrevKv is the version
// before the event. It is nil if the key did not exist, or if that version is compacted.
func (l *History) Each(ctx context.Context, visit func([]*kvpb.Event) error) error {
	var g group
	flush := func() error { return l.completeAll(ctx, g.take(), visit) }
	add := func(e *kvpb.Event) error {
		if g.add(e); !g.full() {
			return nil
		}
		return flush()
	}
	for _, kv := range l.survivors {
		if err := add(&kvpb.Event{Kv: kv}); err != nil {
			return err
		}
	}
	f := l.keys.Follow(ctx, l.start, client.WithTail(l.tail))
	defer f.Close()
	if l.startEvents > 0 {
		if err := f.skipToLast(ctx, l.start, l.startEvents); err != nil {
			return err
		}
	}
	if err := f.Until(ctx, l.Revision, add); err != nil {
		return err
	}
	return flush()
}

// groupEvents is the largest number of events in a group.
const groupEvents = 4 * fanout.Width

// group collects events up to a number and a size.
type group struct {
	events []*kvpb.Event
	bytes  int
}

func (g *group) add(e *kvpb.Event) {
	g.events = append(g.events, e)
	g.bytes += e.SizeVT()
}

func (g *group) full() bool { return len(g.events) >= groupEvents || g.bytes >= fanout.Bytes }

// take returns the events, and empties the group.
func (g *group) take() []*kvpb.Event {
	events := g.events
	*g = group{}
	return events
}

// completeAll passes complete copies of the events to visit. These may be much larger, and then form several groups.
func (l *History) completeAll(ctx context.Context, events []*kvpb.Event, visit func([]*kvpb.Event) error) error {
	var g group
	err := fanout.Each(ctx, events, func(ctx context.Context, e *kvpb.Event) (*kvpb.Event, error) {
		e = &kvpb.Event{Type: e.Type, Kv: e.Kv, Expired: e.Expired}
		return e, l.complete(ctx, e)
	}, func(_, e *kvpb.Event) error {
		if g.add(e); !g.full() {
			return nil
		}
		return visit(g.take())
	})
	if err != nil || len(g.events) == 0 {
		return err
	}
	return visit(g.take())
}

// complete reads the value of a survivor, or the version before an event.
func (l *History) complete(ctx context.Context, e *kvpb.Event) (err error) {
	switch rev := e.Kv.ModRevision; {
	case l.keysOnly:
		e.Kv.Value = nil
	case rev < l.Compacted:
		if e.Kv, _, err = l.keys.Get(ctx, e.Kv.Key, l.Compacted); err == nil && e.Kv == nil {
			err = errors.New("the endpoints return different keys for one revision: check them with `doctor`")
		}
	case rev > l.Compacted && e.Kv.Version != 1:
		e.PrevKv, _, err = l.keys.Get(ctx, e.Kv.Key, rev-1)
	}
	return err
}
