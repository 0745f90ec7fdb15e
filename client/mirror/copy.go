package mirror

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
)

// compare makes the copy equal to the source at one revision, and returns that revision.
func (r *run) compare(ctx context.Context) (int64, error) {
	r.m.compare.Add(1)
	// The copy is not complete until the end. Without this record, a run after a failure would
	// follow from the revision of the old one.
	if err := r.write(ctx, nil, 0); err != nil {
		return 0, err
	}
	source, copied, err := r.scan(ctx, 0, 0)
	if err != nil {
		return 0, err
	}
	r.head = max(r.head, source.Revision())
	b := r.newBatch()
	b.scanned = true
	for c, err := range r.differences(source, copied) {
		if err == nil && b.bytes+len(c.key)+len(c.value) > batchBytes {
			err = b.flush(ctx, 0)
		}
		if err == nil {
			err = b.add(ctx, c, 0)
		}
		if err != nil {
			return 0, err
		}
	}
	return source.Revision(), b.flush(ctx, source.Revision())
}

// scan starts to read the source at rev and the copy at copyRev, where 0 is the current revision.
func (r *run) scan(ctx context.Context, rev, copyRev int64) (source, copied *client.Scan, err error) {
	source, err = r.m.from.Scan(ctx, r.m.source, client.WithPrefix(), client.WithRev(rev))
	if err != nil {
		return nil, nil, fmt.Errorf("mirror: read the source: %w", err)
	}
	copied, err = r.m.to.Scan(ctx, *r.m.copy, client.WithPrefix(), client.WithRev(copyRev))
	if err != nil {
		return nil, nil, fmt.Errorf("mirror: read the copy: %w", err)
	}
	return source, copied, nil
}

// differences iterates over the changes that make the copy equal to the source. It reads both sides
// in the order of their keys.
func (r *run) differences(source, copied *client.Scan) iter.Seq2[change, error] {
	return func(yield func(change, error) bool) {
		nextSource, stop := iter.Pull2(source.All())
		defer stop()
		nextCopy, stop := iter.Pull2(copied.All())
		defer stop()
		asIs := func(key []byte) string { return string(key) }
		s, err := r.pull(nextSource, "source", r.copied)
		c, err2 := r.pull(nextCopy, "copy", asIs)
		for err == nil && err2 == nil && (s != nil || c != nil) {
			order := 0
			switch {
			case s == nil:
				order = 1
			case c == nil:
				order = -1
			default:
				order = strings.Compare(r.copied(s.Key), string(c.Key))
			}
			if order > 0 {
				if !r.m.keep && !yield(change{key: string(c.Key), remove: true}, nil) {
					return
				}
			} else if order < 0 || string(s.Value) != string(c.Value) {
				if !yield(change{key: r.copied(s.Key), value: string(s.Value), revision: s.ModRevision}, nil) {
					return
				}
			}
			if order <= 0 {
				s, err = r.pull(nextSource, "source", r.copied)
			}
			if order >= 0 {
				c, err2 = r.pull(nextCopy, "copy", asIs)
			}
		}
		for _, err := range []error{err, err2} {
			if err != nil {
				yield(change{}, err)
				return
			}
		}
	}
}

// pull returns the next pair of a side, or nil at the end. It skips progress records on both sides.
func (r *run) pull(next func() (*kvpb.KeyValue, error, bool), side string, name func([]byte) string) (*kvpb.KeyValue, error) {
	for {
		kv, err, ok := next()
		if err != nil {
			return nil, fmt.Errorf("mirror: read the %s: %w", side, err)
		}
		if !ok {
			return nil, nil
		}
		if !r.skips(kv, name(kv.Key)) {
			return kv, nil
		}
	}
}

// follow applies the events of the source after a revision until an error occurs.
func (r *run) follow(ctx context.Context, rev int64) error {
	w := r.m.from.Watch(ctx, r.m.source, client.WithPrefix(), client.WithRev(rev+1), client.WithProgressNotify())
	defer w.Close()
	for {
		responses, err := receive(ctx, w)
		// A replaced source may also be the cause of err.
		if err := r.checkSource(ctx); err != nil {
			return err
		}
		if err != nil {
			return fmt.Errorf("mirror: watch the source: %w", err)
		}
		if len(responses) == 0 {
			if err := r.m.checkDestination(ctx); err != nil {
				return fmt.Errorf("mirror: %w", err)
			}
		}
		for _, resp := range responses {
			if err := r.events(ctx, rev, resp.Events); err != nil {
				return err
			}
			if resp.Revision <= rev {
				continue
			}
			// Progress notifications keep the record ahead of compaction.
			if len(resp.Events) == 0 && r.m.key != "" {
				if err := r.write(ctx, nil, resp.Revision); err != nil {
					return err
				}
			}
			rev = resp.Revision
			r.head = max(r.head, rev)
			r.m.rev.Store(rev)
		}
	}
}

// maxResponses is the maximum number of responses that share one check of the source.
const maxResponses = 32

// receive waits up to checkInterval for a response, and returns it together with those that have already arrived.
func receive(ctx context.Context, w *client.Watcher) ([]*client.WatchResponse, error) {
	wait, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	var responses []*client.WatchResponse
	for len(responses) < maxResponses {
		resp, err := w.Next(wait)
		if err != nil && wait.Err() == nil {
			return nil, err
		}
		if err != nil {
			// If the watcher has ended, the next call returns its error.
			break
		}
		responses = append(responses, resp)
		cancel()
	}
	return responses, ctx.Err()
}

// events applies the events of one response, revision by revision. The copy is complete up to rev.
func (r *run) events(ctx context.Context, rev int64, events []*kvpb.Event) error {
	b := r.newBatch()
	for len(events) > 0 {
		var first []*kvpb.Event
		first, events = kvpb.SplitRevision(events)
		if !b.fits(first) && len(b.changes) > 0 {
			if err := b.flush(ctx, rev); err != nil {
				return err
			}
		}
		for _, e := range first {
			key := r.copied(e.Kv.Key)
			if r.skips(e.Kv, key) {
				continue
			}
			c := change{key: key, value: string(e.Kv.Value), remove: e.Type == kvpb.Event_DELETE}
			// If one revision needs several transactions, all but the last record the revision
			// before it.
			if err := b.add(ctx, c, rev); err != nil {
				return err
			}
		}
		rev = first[0].Kv.ModRevision
	}
	if len(b.changes) == 0 {
		return nil
	}
	return b.flush(ctx, rev)
}
