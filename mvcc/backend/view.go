package backend

import (
	"bytes"
	"fmt"
	"runtime/debug"
	"sort"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/mvcc/backend/internal/pages"
)

// tailRow is a row that is in memory.
type tailRow struct {
	rev       Revision
	row       []byte
	tombstone bool
}

// state is what readers see. Every row is in exactly one of its parts. A stored state never changes.
type state struct {
	tail   []tailRow // the published part of the active batch
	sealed []tailRow // the batch being written
	file   *fileView // all earlier rows; nil after Close
}

// fileView is a read transaction shared by all readers of some states.
type fileView struct {
	db      *dataFile
	tx      *bbolt.Tx
	rows    *bbolt.Bucket
	cursors sync.Pool    // of *fileCursor, over rows
	refs    atomic.Int64 // readers, and one for the state; the transaction ends at 0
	retired atomic.Bool  // new readers must wait for replaced
	// replaced is closed when a state with another file view, or with none, has been stored.
	replaced chan struct{}
}

// fileCursor is a cursor that remembers its revision, so that it can find the next row without a search.
type fileCursor struct {
	*bbolt.Cursor
	at    Revision
	valid bool
}

func newFileView(db *dataFile) (*fileView, error) {
	tx, err := db.begin()
	if err != nil {
		return nil, err
	}
	f := &fileView{db: db, tx: tx, rows: tx.Bucket([]byte(BucketKey.String())), replaced: make(chan struct{})}
	f.cursors.New = func() any { return &fileCursor{Cursor: f.rows.Cursor()} }
	f.refs.Store(1)
	return f, nil
}

func (f *fileView) acquire() bool {
	if f.retired.Load() {
		return false
	}
	for {
		n := f.refs.Load()
		if n == 0 {
			return false
		}
		if f.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (f *fileView) release() {
	if f.refs.Add(-1) == 0 {
		f.db.end(f.tx)
	}
}

// View is an immutable view of the rows that were published when it was taken. A View belongs to one
// goroutine, which must release it once, and must not take another one before. It must not be copied after
// its first use.
type View struct {
	tail   []tailRow
	sealed []tailRow
	file   *fileView
	live   *batch // if not nil, its rows replace tail; for the writer
	cursor *fileCursor
	// unchecked is not nil if leaves must be checked before bbolt reads them.
	unchecked *unchecked
	backend   *Backend // nil if file is
}

// View returns a view of the current state. It waits only while the file's memory map moves (see the package
// comment). After Close, it returns a view that is [View.Closed].
func (b *Backend) View() View {
	for {
		st := b.state.Load()
		if st.file == nil {
			return View{}
		}
		if st.file.acquire() {
			return View{tail: st.tail, sealed: st.sealed, file: st.file, unchecked: b.unchecked.Load(), backend: b}
		}
		<-st.file.replaced
	}
}

// WriterView returns a view for the writer. It also contains rows that are not published, and those that are
// appended later, until the next commit.
func (b *Backend) WriterView() View {
	v := b.View()
	v.live = b.active
	return v
}

// Closed reports whether the backend was closed when the view was taken. Such a view has no rows.
func (v *View) Closed() bool { return v.file == nil }

// Cold is [Backend.Cold].
func (v *View) Cold() bool { return v.backend != nil && v.backend.Cold() }

// Release ends the view. Its rows must not be used any more.
func (v *View) Release() {
	if v.file == nil {
		return
	}
	if v.cursor != nil {
		v.file.cursors.Put(v.cursor)
	}
	v.file.release()
	*v = View{}
}

// Row returns the row at exactly rev, and whether it exists and is no tombstone. It is valid until Release.
// A row in a damaged leaf does not exist, and [Backend.Err] names the page.
func (v *View) Row(rev Revision) ([]byte, bool) {
	tail := v.tail
	if v.live != nil {
		tail = v.live.rows
	}
	if len(tail) > 0 && rev.Compare(tail[0].rev) >= 0 {
		return findRow(tail, rev)
	}
	if len(v.sealed) > 0 && rev.Compare(v.sealed[0].rev) >= 0 {
		return findRow(v.sealed, rev)
	}
	if v.file == nil {
		return nil, false
	}
	if _, err := v.unchecked.admit(rev, 1); err != nil {
		return nil, false
	}
	if v.cursor == nil {
		v.cursor = v.file.cursors.Get().(*fileCursor)
	}
	var row []byte
	var ok bool
	if v.guard(func() { row, ok = v.cursor.row(rev) }) != nil {
		return nil, false
	}
	if len(row) >= largeRow && v.Cold() {
		Prefetch(row)
	}
	return row, ok
}

// guard calls move, which moves a cursor. bbolt panics at a page that was damaged after its check, or that the disk
// cannot read. That stops the backend, and is the error. It runs for each row, and is cheaper than [pages.Guard].
func (v *View) guard(move func()) (err error) {
	before, moved := debug.SetPanicOnFault(true), false
	defer func() {
		if debug.SetPanicOnFault(before); !moved {
			damage := fmt.Errorf("%w: cannot be read: %v", errDamaged, recover())
			v.backend.failDamaged(damage)
			err = describe(v.backend.path, damage)
		}
	}()
	move()
	moved = true
	return nil
}

// row returns the row at rev in the file.
func (c *fileCursor) row(rev Revision) ([]byte, bool) {
	key := EncodeRowKey(RowID{Revision: rev})
	if c.valid && (rev == Revision{Main: c.at.Main + 1} || rev == Revision{Main: c.at.Main, Sub: c.at.Sub + 1}) {
		// Keys that were written one after another are often read in the same order.
		if k, row := c.Next(); string(k) == string(key.Bytes()) {
			c.at = rev
			return row, true
		}
	}
	k, row := c.Seek(key.Bytes())
	if c.valid = string(k) == string(key.Bytes()); !c.valid {
		return nil, false
	}
	c.at = rev
	return row, true
}

// findRow returns the row at rev, and whether it exists and is no tombstone.
func findRow(rows []tailRow, rev Revision) ([]byte, bool) {
	i := searchRows(rows, rev)
	if i == len(rows) || rows[i].rev != rev || rows[i].tombstone {
		return nil, false
	}
	return rows[i].row, true
}

// searchRows returns the index of the first row that is not before rev. It first tries the distance of the
// main revisions, which is right if each transaction has one row.
func searchRows(rows []tailRow, rev Revision) int {
	if len(rows) == 0 {
		return 0
	}
	if guess := rev.Main - rows[0].rev.Main; guess >= 0 && guess < int64(len(rows)) && rows[guess].rev == rev {
		return int(guess)
	}
	return sort.Search(len(rows), func(i int) bool { return rows[i].rev.Compare(rev) >= 0 })
}

// Scan calls visit for each row with from ≤ revision ≤ to, in order, until visit returns false. Rows are valid
// until Release. The error names a malformed row key or a damaged page of the file.
func (v *View) Scan(from, to Revision, visit func(id RowID, row []byte) bool) error {
	if more, err := v.scanFile(from, to, visit); !more || err != nil {
		return err
	}
	v.scanTail(from, to, visit)
	return nil
}

// scanTail is Scan for the rows in memory.
func (v *View) scanTail(from, to Revision, visit func(id RowID, row []byte) bool) {
	tail := v.tail
	if v.live != nil {
		tail = v.live.rows
	}
	for _, rows := range [2][]tailRow{v.sealed, tail} {
		for _, r := range rows[searchRows(rows, from):] {
			if r.rev.Compare(to) > 0 || !visit(RowID{r.rev, r.tombstone}, r.row) {
				return
			}
		}
	}
}

// scanFile is Scan for the rows in the file. more is false if visit returned false.
func (v *View) scanFile(from, to Revision, visit func(id RowID, row []byte) bool) (more bool, err error) {
	if v.file == nil {
		return false, nil
	}
	c := v.file.cursors.Get().(*fileCursor)
	defer v.file.cursors.Put(c)
	c.valid = false
	safe, err := v.unchecked.admit(from, 1)
	if err != nil {
		return false, err
	}
	start := EncodeRowKey(RowID{Revision: from})
	unfetched := start.Bytes() // the first key that was not fetched; nil after the last leaf
	warm := 0                  // rows until the next call of Cold
	var k, row []byte
	seek, next := func() { k, row = c.Seek(start.Bytes()) }, func() { k, row = c.Next() }
	for err = v.guard(seek); err == nil && k != nil; err = v.guard(next) {
		if warm > 0 {
			warm--
		} else if unfetched != nil && bytes.Compare(k, unfetched) >= 0 {
			if v.Cold() {
				unfetched = v.fetchFrom(k, to)
			} else {
				warm = RecheckRows
			}
		}
		id, err := ParseRowKey(k)
		if err != nil {
			return false, err
		}
		if id.Compare(to) > 0 {
			break
		}
		if !visit(id, row) {
			return false, nil
		}
		if id.Compare(safe) >= 0 {
			if safe, err = v.unchecked.admit(id.Revision, pages.Batch); err != nil {
				return false, err
			}
		}
	}
	return err == nil, err
}

// Bounds returns the revisions of the first and the last row, and whether there are rows.
func (v *View) Bounds() (first, last Revision, ok bool) {
	if v.file != nil {
		c := v.file.cursors.Get().(*fileCursor)
		defer v.file.cursors.Put(c)
		c.valid = false
		a, _ := c.First()
		z, _ := c.Last()
		low, ok1 := DecodeRowKey(a)
		high, ok2 := DecodeRowKey(z)
		if ok1 && ok2 {
			first, last, ok = low.Revision, high.Revision, true
		}
	}
	for _, rows := range [2][]tailRow{v.sealed, v.tail} {
		if len(rows) == 0 {
			continue
		}
		if last = rows[len(rows)-1].rev; !ok {
			first, ok = rows[0].rev, true
		}
	}
	return first, last, ok
}
