package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

const (
	revisionsPerPage   = 25
	changesPerRevision = 10
	// A window in which history looks has windowGrowth times as many revisions as follow it, and at least
	// firstWindow.
	firstWindow  = 64
	windowGrowth = 2
	// progressPause is the time between progress requests. A member ignores them while it reads old events.
	progressPause = 10 * time.Millisecond
	// changesPause is the time between two lines of the route changes, if there are changes.
	changesPause = 300 * time.Millisecond
	// beat is the time between two lines if there are none. Proxies close quiet connections.
	beat = 20 * time.Second
)

// revision summarizes what one revision has done to the keys of a scope.
type revision struct {
	Revision int64    `json:"revision,string"`
	Puts     int      `json:"puts"`
	Deletes  int      `json:"deletes"`
	Changes  []change `json:"changes"` // the first ones
	size     weight   // of Changes
}

// change is a put or a deletion, without the value.
type change struct {
	Key     []byte `json:"key"`
	Version int64  `json:"version"` // 0 for a deletion
	Size    int    `json:"size"`
}

// recent contains the newest revisions of some events, the newest first.
type recent []*revision

// add adds an event. Events may have any order.
func (r *recent) add(e *kvpb.Event) {
	kv := e.GetKv()
	i := slices.IndexFunc(*r, func(x *revision) bool { return x.Revision <= kv.GetModRevision() })
	if i < 0 {
		i = len(*r)
	}
	if i == len(*r) || (*r)[i].Revision != kv.GetModRevision() {
		*r = slices.Insert(*r, i, &revision{Revision: kv.GetModRevision()})
	}
	x := (*r)[i]
	if e.Type == kvpb.Event_DELETE {
		x.Deletes++
	} else {
		x.Puts++
	}
	if len(x.Changes) < changesPerRevision && !x.size.full() {
		x.Changes = append(x.Changes, change{kv.GetKey(), kv.GetVersion(), len(kv.GetValue())})
		x.size.add(kv.GetKey())
	}
	if n := r.pageEnd(); n > 0 {
		*r = slices.Delete(*r, n, len(*r))
	}
}

// pageEnd returns the number of revisions that fill a page, or 0 if there is room for more.
func (r recent) pageEnd() int {
	var size weight
	for i, x := range r {
		if size += x.size; size.full() || i+1 == revisionsPerPage {
			return i + 1
		}
	}
	return 0
}

// historyPage is a page of revisions, the newest first.
type historyPage struct {
	page[*revision]
	// Compacted is the oldest revision that the cluster has kept, if the page reaches it.
	Compacted int64 `json:"compacted,string,omitempty"`
}

// history returns the last revisions that have changed the keys of q. The cursor is the highest revision.
// A watcher only runs forward, so history looks in growing windows before that revision. If the keys rarely
// change, a watcher reads on to the current revision, however small the window is. So history interrupts a
// window when the time is over, and ends the list if a whole request is too short for one window.
func (v *visit) history(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, q.span())
	if err != nil {
		return nil, err
	}
	if len(r.scope) == 0 {
		return nil, errs.ErrPermissionDenied
	}
	last := r.revision
	if n, err := strconv.ParseInt(string(q.Cursor), 10, 64); err == nil {
		last = min(last, max(n, 1))
	}
	var found recent
	if !q.Prefix {
		if found, err = v.versions(ctx, q.Key, last); err != nil {
			return nil, err
		}
	}
	p := historyPage{page: page[*revision]{Total: r.keys, Partial: r.partial}}
	for begin, done := last, len(found) > 0; !done; {
		window := max(firstWindow, min(r.revision-last, last/windowGrowth+1)*windowGrowth)
		first := max(last-window+1, p.Compacted, 1)
		inWindow := slices.Clone(found) // add does not change the newer revisions
		end := v.giveUp
		if last < begin {
			end = v.begin.Add(scanTime)
		}
		slice, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(time.Until(end), cancel)
		compacted, err := v.replay(slice, r.scope, first, last, inWindow.add)
		interrupted := !timer.Stop() && err != nil
		cancel()
		switch {
		case interrupted && last == begin: // the same cursor would fail again
			p.Cut, p.Compacted = true, 0
			return p, nil
		case interrupted: // the next request begins with this window
			p.Items, p.Next, p.Compacted = found, strconv.AppendInt(nil, last, 10), 0
			return p, nil
		case err != nil:
			return nil, err
		case compacted > first:
			p.Compacted = compacted
		default:
			found, last = inWindow, first-1
		}
		if done = found.pageEnd() > 0; !done && last < max(p.Compacted, 1) {
			if p.Items = found; !q.Prefix && p.Compacted > 0 {
				p.Items, err = v.withSurvivor(ctx, found, q.Key, p.Compacted, begin)
			}
			return p, err
		}
		if !done && last < begin && v.late() {
			p.Items, p.Next, p.Compacted = found, strconv.AppendInt(nil, last, 10), 0
			return p, nil
		}
	}
	p.Items, p.Next, p.Compacted = found, strconv.AppendInt(nil, found[len(found)-1].Revision-1, 10), 0
	return p, nil
}

// versions returns the last versions of a key up to a revision, back to its creation. Each is one read, while
// a watcher would read the rows of all keys.
func (v *visit) versions(ctx context.Context, key []byte, last int64) (found recent, err error) {
	for last > 0 && found.pageEnd() == 0 {
		resp, err := v.kv.Range(ctx, &rpcpb.RangeRequest{Key: key, Revision: last})
		if err != nil && !is(err, errs.ErrCompacted) {
			return nil, err
		}
		if len(resp.GetKvs()) == 0 {
			break
		}
		found.add(&kvpb.Event{Kv: resp.Kvs[0]})
		last = resp.Kvs[0].ModRevision - 1
	}
	return found, nil
}

// withSurvivor appends the version of a key that is older than the compaction, and so has no event. It leaves
// out a version after the revision last.
func (v *visit) withSurvivor(ctx context.Context, found recent, key []byte, compacted, last int64) (recent, error) {
	resp, err := v.kv.Range(ctx, &rpcpb.RangeRequest{Key: key, Revision: compacted})
	if kvs := resp.GetKvs(); len(kvs) > 0 && kvs[0].ModRevision < compacted && kvs[0].ModRevision <= last {
		found.add(&kvpb.Event{Kv: kvs[0]})
	}
	return found, err
}

// replay calls each for the events of the revisions from first to last. If first is compacted, it returns
// the revision of the compaction.
func (v *visit) replay(ctx context.Context, sc scope, first, last int64, each func(*kvpb.Event)) (compacted int64, err error) {
	passed := map[int64]bool{} // watchers that have sent a later event
	err = v.watch(ctx, sc, first, progressPause, func(stream services.Watch_WatchClient, resp *rpcpb.WatchResponse) bool {
		if resp == nil {
			progress := &rpcpb.WatchRequest_ProgressRequest{ProgressRequest: &rpcpb.WatchProgressRequest{}}
			_ = stream.Send(&rpcpb.WatchRequest{RequestUnion: progress}) // Recv returns the error
			return true
		}
		for _, e := range resp.Events {
			if e.GetKv().GetModRevision() > last {
				passed[resp.WatchId] = true
				break
			}
			each(e)
		}
		compacted = resp.CompactRevision
		caughtUp := !resp.Created && len(resp.Events) == 0 && resp.GetHeader().GetRevision() >= last
		return compacted == 0 && !caughtUp && len(passed) < len(sc)
	})
	return compacted, err
}

// watch watches a scope from a revision on. It calls each with every response, and with nil at an
// interval, until each returns false.
func (v *visit) watch(ctx context.Context, sc scope, from int64, interval time.Duration, each func(services.Watch_WatchClient, *rpcpb.WatchResponse) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	var receiver errgroup.Group
	defer func() {
		cancel()
		_ = receiver.Wait() // its error was returned, or follows from cancel
	}()
	stream, err := services.NewWatchClient(v.cfg.Conn).Watch(ctx)
	if err != nil {
		return err
	}
	responses := make(chan *rpcpb.WatchResponse, len(sc)) // with room for the answers to the requests below
	receiver.Go(func() error {
		defer close(responses)
		for {
			resp, err := stream.Recv()
			if err != nil {
				return err
			}
			select {
			case responses <- resp:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	for _, s := range sc {
		create := &rpcpb.WatchCreateRequest{StartRevision: from, Fragment: true}
		if create.Key, create.RangeEnd = s.bounds(); slices.Equal(s.To, after(s.From)) {
			create.RangeEnd = nil
		}
		_ = stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for more := true; more; {
		select {
		case <-tick.C:
			more = each(stream, nil)
		case resp, ok := <-responses:
			if !ok {
				return receiver.Wait()
			}
			if resp.Canceled && resp.CompactRevision == 0 {
				_, reason, _ := strings.Cut(resp.CancelReason, " desc = ") // of a status error
				return status.Error(codes.Unavailable, "the member has ended the watch: "+reason)
			}
			more = each(stream, resp)
		}
	}
	return nil
}

// changes writes the line "true" at once, and then whenever keys of q have changed. The number of lines
// does not depend on the rate of the changes. Lines "false" keep the connection open. After the first line,
// an error just ends the response, and the page asks again.
func (v *visit) changes(ctx context.Context, q *query, w http.ResponseWriter) error {
	begin, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r, err := v.readable(begin, q.span())
	if err != nil {
		return err
	}
	if len(r.scope) == 0 {
		return errs.ErrPermissionDenied
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would wait for more lines
	changed := true
	var written time.Time
	write := func() bool {
		limitWrites(w, beat)
		_, err := fmt.Fprintln(w, changed)
		changed, written = false, time.Now()
		return err == nil && http.NewResponseController(w).Flush() == nil
	}
	if !write() {
		return nil
	}
	_ = v.watch(ctx, r.scope, r.revision+1, changesPause, func(_ services.Watch_WatchClient, resp *rpcpb.WatchResponse) bool {
		changed = changed || len(resp.GetEvents()) > 0
		if resp == nil && (changed || time.Since(written) > beat) {
			return write()
		}
		return !resp.GetCanceled()
	})
	return nil
}
