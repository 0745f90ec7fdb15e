package backend

import (
	"bytes"
	"cmp"
	"iter"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/pkg/vfs"
)

// neighbors is the number of rows on each side of a row that may share its page, however large they are.
const neighbors = 4

// partFraction is the free space divided by what one commit may copy. The file keeps the space by which it grows.
const partFraction = 16

const (
	// maxCopied is about the most that one commit copies to remove rows, in bytes. bbolt keeps the copies in memory,
	// and their flush delays those of the WAL.
	maxCopied = 16 << 20
	// maxRemoved is about the most that one commit removes, in bytes. It reads these rows for the checksum, perhaps
	// from the disk, and a long commit counts as a hanging disk.
	maxRemoved = 64 << 20
)

// firstRemovals is the number of rows that the first batch of a compaction may remove.
const firstRemovals = 256

// removalLimit is the number of rows that one commit is expected to remove. New rows cannot be written while the
// committer works through the parts of a batch. With thousands of large, scattered rows, the tail would fill and stop
// all writes.
type removalLimit struct{ rows atomic.Int64 } // 0 = firstRemovals

func (l *removalLimit) get() int { return int(cmp.Or(l.rows.Load(), firstRemovals)) }

// adapt records that a batch has needed some commits to remove its rows. Only the committer calls it.
func (l *removalLimit) adapt(removed, parts int) {
	switch limit := l.get(); {
	case removed == 0: // the next compaction may have other rows
		l.rows.Store(int64(min(limit, firstRemovals)))
	case parts > 1:
		l.rows.Store(int64(max(removed/parts, 1)))
	default:
		l.rows.Store(int64(max(limit, 2*removed)))
	}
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
	limit, used := int64(maxCopied), b.inUse.Load()
	if free, err := b.o.FreeSpace(filepath.Dir(b.path)); err == nil && free/2 <= used {
		b.awaitReaders(free)
		limit = min(limit, free/partFraction)
	} else if used <= limit {
		return t, nil
	}
	n := b.removable(t.removed, limit)
	if n == len(t.removed) {
		return t, nil
	}
	first = &batch{rows: t.rows, removed: t.removed[:n], pos: t.pos, window: t.window}
	rest = &batch{removed: t.removed[n:], mark: t.mark, pos: t.pos, window: t.window}
	for _, c := range t.changes {
		if c.bucket == BucketMeta && string(c.key) == MetaFinishedCompactRev {
			rest.changes = append(rest.changes, c)
		} else {
			first.changes = append(first.changes, c)
		}
	}
	return first, rest
}

// awaitReaders waits while readers of earlier commits keep many freed pages from being used again, if the free space
// is near the reserve. The checksum after a compaction is such a reader. The wait is limited, because a reader
// may itself wait for a commit.
func (b *Backend) awaitReaders(free int64) {
	if free > 4*vfs.Reserve(b.inUse.Load()) {
		return
	}
	db := b.db.Load()
	for end := time.Now().Add(readerPatience); !b.closed.Load() && time.Now().Before(end); time.Sleep(readerCheck) {
		stats := db.Stats()
		if stats.OpenTxN <= 1 || int64(stats.PendingPageN)*int64(db.Info().PageSize) < free/partFraction { // one is the current view
			return
		}
	}
	if !b.closed.Load() {
		b.o.Logger.Warn("a long read, such as a snapshot, holds up a compaction and all writes on a nearly full disk: end it, or make room on the disk")
	}
}

// removable returns how many of the first rows can be removed by copying about limit bytes. That is at least one.
// Rows that follow each other go together, up to maxRemoved: only those at the ends of such a run are copied, and each
// cut adds an end.
func (b *Backend) removable(rows []RowID, limit int64) (n int) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil { // the commit reports a damaged file
			n = len(rows)
		}
	}()
	db, tx, err := b.beginRead()
	if err != nil {
		return len(rows)
	}
	defer db.end(tx)
	c := txChecker(db, tx)
	fetch := c.removalFetcher(uint64(tx.Bucket([]byte(BucketKey.String())).Root()))
	fetched := fetch(rows)
	var removed int64
	for i, r := range removals(tx, rows) {
		if i+1 == fetched {
			fetched += fetch(rows[fetched:])
		}
		if limit -= r.copies; r.restarts || limit < 0 && !r.inRun || removed > maxRemoved {
			return i
		}
		removed += r.size
	}
	return len(rows)
}

// removalFetcher returns a function that has the system read the leaves of the first rows, and the leaves beside
// them. The function returns the number of these rows. Otherwise bbolt would wait for each page. root is that of
// BucketKey. It panics on a damaged file.
func (c *checker) removalFetcher(root uint64) func(rows []RowID) int {
	height, _ := c.height(root) // 0 if the rows have no branch
	f := finder{root: root, height: height}
	return func(rows []RowID) int {
		var ids []uint64
		var needs []int // for each row, the number of ids up to its last one
		for i := 0; height > 0 && i < len(rows) && len(ids) < leafBatch; i++ {
			key := EncodeRowKey(rows[i])
			t, at, err := f.find(c, key.Bytes())
			if err != nil {
				break
			}
			for j := max(at-1, 0); j < min(at+2, t.count()); j++ {
				if id := t.child(j).id; id < c.unused && !slices.Contains(ids[max(len(ids)-3, 0):], id) {
					ids = append(ids, id)
				}
			}
			needs = append(needs, len(ids))
		}
		if len(ids) == 0 {
			return len(rows)
		}
		n, _ := slices.BinarySearch(needs, c.fetchLeaves(ids, true)+1)
		return max(n, 1)
	}
}

// removal is the estimate for the removal of one row, in the same commit as the rows before it.
type removal struct {
	size     int64 // of the row
	copies   int64 // bytes that bbolt copies in addition
	inRun    bool  // the row is the first one, or follows a removed one in the file
	restarts bool  // the row is the first of another compaction
}

// removals yields an estimate for each row, and prefetches what its removal reads. It panics on a damaged file.
func removals(tx *bbolt.Tx, rows []RowID) iter.Seq2[int, removal] {
	return func(yield func(int, removal) bool) {
		c := tx.Bucket([]byte(BucketKey.String())).Cursor()
		gone := make(map[string]bool, len(rows))
		for _, id := range rows {
			key := EncodeRowKey(id)
			gone[string(key.Bytes())] = true
		}
		var counted []byte // key of the last row whose size was counted
		for i, id := range rows {
			r := removal{inRun: i == 0, restarts: i > 0 && id.Compare(rows[i-1].Revision) < 0}
			if r.restarts {
				counted = nil
			}
			key := EncodeRowKey(id)
			k, v := c.Seek(key.Bytes())
			r.size = int64(len(v))
			for j := range neighbors {
				if k, v = c.Prev(); k == nil {
					k, v = c.First()
					break
				}
				r.inRun = r.inRun || j == 0 && gone[string(k)]
			}
			if bytes.Compare(k, counted) > 0 {
				r.copies += 2 * int64(tx.DB().Info().PageSize) // a page of small rows, and one to merge it with
			}
			for j := 0; j <= 2*neighbors && k != nil; j++ {
				if bytes.Compare(k, counted) > 0 {
					Prefetch(v)
					if counted = k; !gone[string(k)] {
						r.copies += int64(elementSize + len(k) + len(v))
					}
				}
				k, v = c.Next()
			}
			if !yield(i, r) {
				return
			}
		}
	}
}
