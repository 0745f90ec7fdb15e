package archive

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
)

// maxEntryRevisions is the largest number of revisions of one entry. Only an entry that expires
// leases has more than one.
const maxEntryRevisions = 1000

// windowOfRevision returns the window for a revision. Only a replay shows that it has the revision.
func (c *Catalog) windowOfRevision(ctx context.Context, rev int64) (*Window, error) {
	sole := len(c.windows()) == 1
	var unread error // an unreadable window does not prevent the restore of another one
	w, err := c.only(fmt.Sprintf("revision %d", rev), func(w, next *Window) bool {
		switch {
		case rev < w.Snapshots[0].Revision:
			return false
		case next != nil && next.End().Origin == w.End().Origin && len(next.Snapshots) > 0 && rev >= next.Snapshots[0].Revision:
			return false
		case sole:
			return true
		}
		reaches, err := c.mayReach(ctx, w, rev)
		unread = cmp.Or(unread, err)
		return reaches
	})
	if err != nil && unread != nil {
		return nil, fmt.Errorf("%w; without that log, %w", unread, err)
	}
	return w, err
}

// mayReach reports whether the last revision of a window may be rev or a later one. The window must
// have a snapshot. If the number of entries does not decide, it reads the logs after the last snapshot.
func (a *Archive) mayReach(ctx context.Context, w *Window, rev int64) (bool, error) {
	snapshot := w.lastSnapshot()
	count := int64(w.End().Index - snapshot.At.Index)
	if rev > snapshot.Revision+count*maxEntryRevisions {
		return false, nil
	}
	most, counted := snapshot.Revision+count, snapshot.At.Index
	for l, err := range a.Logs(ctx, w, counted+1, math.MaxUint64) {
		if rev <= most {
			break
		}
		if err != nil {
			return false, err
		}
		extra, err := a.extraRevisions(ctx, l, counted)
		if err != nil {
			return false, err
		}
		most, counted = most+extra, l.To.Index
	}
	return rev <= most, nil
}

// extraRevisions returns how many revisions the entries of a log after an index may have beyond one
// for each.
func (a *Archive) extraRevisions(ctx context.Context, l Log, after uint64) (extra int64, _ error) {
	chunks, err := a.ReadLog(ctx, l, nil)
	if err != nil {
		return 0, err
	}
	for _, c := range chunks {
		if c.Last() <= after {
			continue
		}
		entries, err := a.Entries(l, c)
		if err != nil {
			return 0, err
		}
		for _, e := range entries {
			var r requestpb.InternalRaftRequest
			if e.GetIndex() > after && e.GetType() == raftpb.EntryNormal && r.UnmarshalVTUnsafe(e.GetData()) == nil {
				extra += int64(max(len(r.GetLeaseExpiry().GetIds())-1, 0))
			}
		}
	}
	return extra, nil
}
