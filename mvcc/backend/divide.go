package backend

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/mvcc/backend/internal/pages"
)

// removalLimit is the number of rows that one commit is expected to remove. New rows cannot be written while the
// committer works through the parts of a batch. With thousands of large, scattered rows, the tail would fill and stop
// all writes.
type removalLimit struct{ rows atomic.Int64 } // Open sets it

func (l *removalLimit) get() int { return int(l.rows.Load()) }

// adapt records that t has needed some commits to remove its rows. A batch without removals, as in a pause of a
// compaction, leaves the limit as it is. Only the committer calls it.
func (l *removalLimit) adapt(t *batch, parts, first int) {
	switch limit, removed := l.get(), len(t.removed); {
	case slices.ContainsFunc(t.changes, change.endsCompaction): // the next one may have other rows
		l.rows.Store(int64(min(limit, first)))
	case parts > 1:
		l.rows.Store(int64(max(removed/parts, 1)))
	default:
		l.rows.Store(int64(max(limit, 2*removed)))
	}
}

// endsCompaction reports whether c records that a compaction has removed all its rows.
func (c change) endsCompaction() bool {
	return c.bucket == BucketMeta && string(c.key) == MetaFinishedCompactRev
}

// readerPatience is the longest wait of a commit for readers.
const readerPatience = 30 * time.Second

// readerCheck is the interval of checks during that wait.
const readerCheck = 5 * time.Millisecond

// divide returns the part of t to write now, and the rest or nil. To remove a row, bbolt copies the other rows of
// its page, and frees the page only after the commit. So with large rows, or on a nearly full disk, a compaction
// needs several commits, each of which uses the pages that the one before has freed.
//
// The first part has the rows, the changes and the position. Only removals and the end of their compaction are
// left for later. After a crash, the store continues the compaction.
func (b *Backend) divide(t *batch) (first, rest *batch) {
	if len(t.removed) < 2 {
		return t, nil
	}
	free, used := b.freeSpace(), b.inUse.Load()
	if pace.Grade(free, used) == pace.Reserve {
		b.awaitReaders(free)
	}
	limit := b.o.Limits.Copied(int64(t.bytes), free)
	if used <= limit {
		return t, nil
	}
	n := b.removable(t.removed, limit)
	if n == len(t.removed) {
		return t, nil
	}
	first = &batch{rows: t.rows, removed: t.removed[:n], pos: t.pos, window: t.window}
	rest = &batch{removed: t.removed[n:], mark: t.mark, pos: t.pos, window: t.window}
	for _, c := range t.changes {
		if c.endsCompaction() {
			rest.changes = append(rest.changes, c)
		} else {
			first.changes = append(first.changes, c)
		}
	}
	return first, rest
}

// awaitReaders waits while readers of earlier commits keep many freed pages from being used again.
// The checksum after a compaction is such a reader. The wait is limited, because a reader
// may itself wait for a commit.
func (b *Backend) awaitReaders(free int64) {
	db := b.db.Load()
	done := b.await(func() bool {
		stats := db.Stats()
		return stats.OpenTxN <= 1 || int64(stats.PendingPageN)*int64(db.Info().PageSize) < pace.Portion(free) // one is the current view
	})
	if !done {
		b.o.Logger.Warn("a long read, such as a snapshot, holds up a compaction and all writes on a nearly full disk: end it, or make room on the disk")
	}
}

// await reports whether ready returns true, or the backend is closed, within readerPatience. Background sweeps make no
// pauses meanwhile. Committer only.
func (b *Backend) await(ready func() bool) bool {
	defer b.waiting.Store(false)
	for end := time.Now().Add(readerPatience); !b.closed.Load() && !ready(); time.Sleep(readerCheck) {
		if !time.Now().Before(end) {
			return false
		}
		b.waiting.Store(true)
	}
	return true
}

// removable returns how many of the first rows can be removed by copying about limit bytes. These are at least the
// rows of one leaf.
func (b *Backend) removable(rows []RowID, limit int64) int {
	db, tx, err := b.beginRead()
	if err != nil {
		return len(rows)
	}
	defer db.end(tx)
	n, removed := 0, int64(0)
	err = rowTree(tx).Removals(pageKeys(rows), func(r pages.Removal) bool {
		if limit -= r.Copies; n > 0 && (r.Restarts || limit < 0 || removed >= b.o.Limits.MaxRemoved) {
			return false
		}
		n, removed = n+r.Rows, removed+r.Size
		return true
	})
	if err != nil || n == 0 { // the commit reports a damaged file
		return len(rows)
	}
	return n
}
