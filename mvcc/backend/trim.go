package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/pace"
)

const (
	// leafCopies is the space, in bytes, that a commit may need for copies of leaves with the largest rows.
	leafCopies = 10 << 20
	// A trim reads the header of each page. So it must be able to gain minTrim bytes, and the free space of the
	// disk divided by trimFraction.
	minTrim      = 64 << 10
	trimFraction = 8
	// holesPerLook is the number of holes that a trim makes between two looks at the free space.
	holesPerLook = 256
	// trimTimeout is how long a trim waits for the readers of earlier commits.
	trimTimeout = 200 * time.Millisecond
	// trimPause is the time after a failure in which no trim begins, and after a vain wait in which none waits.
	trimPause = 2 * time.Second
)

// trimmer returns the space of free pages to the file system. Except for calls, it belongs to the committer.
type trimmer struct {
	b              *Backend
	calls          chan chan<- struct{} // the committer closes each channel after a trim
	freed          int64                // upper bound of the bytes in free pages that are not holes
	off            bool                 // the file system has no holes
	failed, waited time.Time            // when a trim has last failed, and waited in vain
}

// Trim returns the space of free pages to the file system, see the package comment. It does nothing if that would
// gain little, if readers still need the pages, or if the file system cannot make holes. The error is that of ctx.
// Any goroutine.
func (b *Backend) Trim(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case b.trims.calls <- done:
	case <-b.stopped:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Holes returns the bytes of the file, up to the total of [Backend.Size], that take no space on the disk. It
// returns 0 if that is unknown. It may wait for the disk.
func (b *Backend) Holes() int64 {
	total := b.total.Load()
	if taken, ok := diskUse(b.path); ok {
		return max(total-taken, 0)
	}
	return 0
}

// freeSpace returns the free space of the disk, in bytes. A disk that does not report it counts as ample.
func (b *Backend) freeSpace() int64 {
	free, err := b.o.FreeSpace(filepath.Dir(b.path))
	if err != nil {
		return math.MaxInt64
	}
	return free
}

// Space returns the grade of the free space of the disk. It may wait for the disk.
func (b *Backend) Space() pace.Space { return pace.Grade(b.freeSpace(), b.inUse.Load()) }

// makeRoom trims the file if the disk may be too full for next. The free pages may be too scattered for its rows.
func (t *trimmer) makeRoom(next *batch) {
	if t.b.freeSpace() < 2*int64(next.bytes)+min(t.b.total.Load(), leafCopies) {
		t.trim()
	}
}

// trim implements [Backend.Trim]. The committer calls it, so there is no commit in progress.
func (t *trimmer) trim() {
	total, used := t.b.Size()
	if t.off || time.Since(t.failed) < trimPause || t.b.o.ReadOnly || t.b.o.Mlock || cmp.Or(t.b.Err(), t.b.Damage()) != nil { // mlock reads the holes, which fills them on tmpfs
		return
	}
	if free := t.b.freeSpace(); pace.Grade(free, used) == pace.Ample || min(t.freed, total-used) < max(free/trimFraction, minTrim) {
		return
	}
	db := t.b.db.Load()
	defer t.b.o.Pacer.Hurry()()
	for end := time.Now().Add(trimTimeout); db.openReads() > 1; time.Sleep(readerCheck) { // one is the current view
		if time.Since(t.waited) < trimPause { // a long reader must not delay every commit
			return
		}
		if time.Now().After(end) {
			t.waited = time.Now()
			return
		}
	}
	err := twice(func() error { return t.punchFreePages(db) })
	if errors.Is(err, errDamaged) {
		_ = t.b.Halt(err)
	} else if err != nil {
		if t.failed.IsZero() {
			t.b.o.Logger.Info("cannot return free pages of the data file to the nearly full disk; a defragmentation can",
				zap.String("path", t.b.path), zap.Error(err))
		}
		// On XFS, a hole needs some space itself, so it may fail only until the WAL has been released.
		t.off = errors.Is(err, errors.ErrUnsupported)
		t.failed = time.Now()
	}
}

// punchFreePages replaces the pages that the last commit does not use by holes. No reader of an earlier commit may
// be left.
func (t *trimmer) punchFreePages(db *dataFile) error {
	info, err := db.file.Stat()
	if err != nil {
		return err
	}
	// A failed commit may have left pages after the last one. This also tests the file system, before the long check.
	total := t.b.total.Load()
	if err := punchHole(db.file, total, max(info.Size()-total, 1)); err != nil {
		return err
	}
	var used pages.Set
	var end uint64
	err = db.view(func(tx *bbolt.Tx) (err error) { used, end, err = pages.Used(tx, db.file); return err })
	if err != nil {
		return err
	}
	size := int64(db.pageSize)
	for holes, id := 0, pages.First; id < end; id++ {
		first := id
		id = used.Next(id, end)
		if id == first {
			continue
		}
		if err := punchHole(db.file, int64(first)*size, int64(id-first)*size); err != nil {
			return fmt.Errorf("pages %d to %d: %w", first, id-1, err)
		}
		if holes++; holes%holesPerLook == 0 && t.b.Space() == pace.Ample {
			return nil
		}
	}
	t.freed = 0
	return nil
}
