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
	if err := r.checkExtra(ctx); err != nil {
		return 0, err
	}
	r.m.compare.Add(1)
	r.m.landmark = landmark{}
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
	var newest landmark
	expected := r.expectsExtraKeys()
	for c, err := range r.differences(source, copied, &newest) {
		if err == nil && b.bytes+len(c.key)+len(c.value) > batchBytes {
			err = b.flush(ctx, 0)
		}
		if err == nil {
			err = b.add(ctx, c, 0)
		}
		if err != nil {
			return 0, err
		}
		if c.remove && !expected {
			expected = true
			r.m.warn(fmt.Sprintf("the destination has no record of this mirror, but has keys that the source lacks, "+
				"such as %.100q. The mirror deletes them. If that is a mistake, stop the mirror, and revert the "+
				"prefix %q to revision %d of the destination",
				r.m.destination.Namespace+c.key, r.m.destination.Namespace+*r.m.copy, copied.Revision()))
		}
	}
	r.m.landmark = newest
	return source.Revision(), b.flush(ctx, source.Revision())
}

// warnOfLease warns of the first key with a lease that the mirror copies.
func (m *Mirror) warnOfLease(kv *kvpb.KeyValue) {
	if kv.Lease == 0 || m.sawLease {
		return
	}
	m.sawLease = true
	m.warn(fmt.Sprintf("the source has keys with leases, such as %.100q. Their copies have no lease, so they never "+
		"expire once the mirror stops. To move Kubernetes, use a takeover or a snapshot instead", kv.Key))
}

// warnOfLock warns of the first key of a lock or an election that the mirror skips in the source.
func (m *Mirror) warnOfLock(kv *kvpb.KeyValue) {
	if !isLockKey(kv) || m.sawLock {
		return
	}
	m.sawLock = true
	m.warn(fmt.Sprintf("keys that end with the id of their lease, such as %.100q, are not copied. Locks and elections "+
		"have such keys, and a copy without the lease would block them at the destination", kv.Key))
}

// expectsExtraKeys reports whether a comparison may delete keys without a warning. A new Mirror cannot tell its first
// start from one in a wrong namespace, because its record would be in the right one.
func (r *run) expectsExtraKeys() bool {
	return r.copyExists || r.m.key == "" && r.m.destination.Namespace == ""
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
// in the order of their keys, and advances newest with those of the source.
func (r *run) differences(source, copied *client.Scan, newest *landmark) iter.Seq2[change, error] {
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
				if r.m.extra != keepExtra && !yield(change{key: string(c.Key), remove: true}, nil) {
					return
				}
			} else if order < 0 || string(s.Value) != string(c.Value) {
				if !yield(change{key: r.copied(s.Key), value: string(s.Value), revision: s.ModRevision}, nil) {
					return
				}
			}
			if order <= 0 {
				r.m.warnOfLease(s)
				newest.advance(s, false)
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

// pull returns the next pair of a side, or nil at the end. It omits the keys that the mirror skips.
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
		if side == "source" {
			if err := r.checkSkipped(kv); err != nil {
				return nil, err
			}
		}
	}
}

// follow applies the events of the source after a revision until an error occurs.
func (r *run) follow(ctx context.Context, rev int64) error {
	w := r.m.from.Watch(ctx, r.m.source, client.WithPrefix(), client.WithRev(rev+1), client.WithProgressNotify())
	defer w.Close()
	for {
		events, reached, err := receive(ctx, w)
		// A replaced source may also be the cause of err.
		if err := r.checkSource(ctx); err != nil {
			return err
		}
		switch {
		case err != nil:
			return fmt.Errorf("mirror: watch the source: %w", err)
		case len(events) > 0:
			err = r.events(ctx, rev, events)
		case reached > rev && r.m.key != "":
			// Progress notifications keep the record ahead of compaction.
			err = r.write(ctx, nil, reached)
		default:
			if err := r.m.checkDestination(ctx); err != nil {
				return fmt.Errorf("mirror: %w", err)
			}
		}
		if err != nil {
			return err
		}
		if reached > rev {
			rev = reached
			r.head = max(r.head, rev)
			r.m.rev.Store(rev)
		}
	}
}

// maxResponses is the maximum number of responses that share one check of the source.
const maxResponses = 32

// receive waits up to checkInterval for a response. It returns its events together with those that have already
// arrived, and the revision up to which they are complete, or 0 without a response.
func receive(ctx context.Context, w *client.Watcher) (events []*kvpb.Event, reached int64, _ error) {
	wait, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	for range maxResponses {
		resp, err := w.Next(wait)
		if err != nil && wait.Err() == nil {
			return nil, 0, err
		}
		if err != nil {
			// If the watcher has ended, the next call returns its error.
			break
		}
		events = append(events, resp.Events...)
		reached = max(reached, resp.Revision)
		cancel()
	}
	return events, reached, ctx.Err()
}

// events applies events, revision by revision. The copy is complete up to rev.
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
			r.m.landmark.advance(e.Kv, e.Type == kvpb.Event_DELETE)
			key := r.copied(e.Kv.Key)
			if r.skips(e.Kv, key) {
				if err := r.checkSkipped(e.Kv); err != nil {
					return err
				}
				continue
			}
			r.m.warnOfLease(e.Kv)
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
