package backend

import (
	"sync"

	"github.com/coordd/coordd/mvcc/pages"
)

// maxKeptCopy is the size of the largest buffer that a cursor keeps for its next user.
const maxKeptCopy = 2 << 20

// fileCursor reads the rows of a fileView. It remembers its revision, so that it can find the next row without a
// search. Its reads need a fault trap.
type fileCursor struct {
	pages.Cursor
	at    Revision
	valid bool   // the cursor is at the row of that revision
	pair  []byte // the last copy
}

var cursors = sync.Pool{New: func() any { return new(fileCursor) }}

// newFileCursor returns a cursor, which the caller must release.
func newFileCursor(f *fileView) *fileCursor {
	c := cursors.Get().(*fileCursor)
	c.Reset(&f.rows)
	c.valid = false
	return c
}

func (c *fileCursor) release() {
	if c.Reset(nil); cap(c.pair) > maxKeptCopy {
		c.pair = nil
	}
	cursors.Put(c)
}

// seek moves to the row at rev, and reports whether it exists and is no tombstone.
func (c *fileCursor) seek(rev Revision) (found bool, err error) {
	// Keys that were written one after another are often read in the same order.
	follows := c.valid && (rev == Revision{Main: c.at.Main + 1} || rev == Revision{Main: c.at.Main, Sub: c.at.Sub + 1})
	if c.valid = false; !follows || c.Next() != nil || !isKeyOf(c.Key(), rev) {
		key := EncodeRowKey(RowID{Revision: rev})
		if err := c.Seek(key.Bytes()); err != nil || !isKeyOf(c.Key(), rev) {
			return false, err
		}
	}
	c.at = rev
	c.valid = true
	return true, nil
}

// copy returns copies of the current key and row, which are valid until its next call, and their checksum.
func (c *fileCursor) copy(v *View) (key, row []byte, checksum uint32) {
	pair := c.Pair()
	// The page may change between the two reads.
	n := min(len(c.Key()), len(pair))
	if len(pair) >= largeRow && v.Cold() {
		Prefetch(pair)
	}
	c.pair = append(c.pair[:0], pair...)
	return c.pair[:n], c.pair[n:], pairChecksum(c.pair, n)
}
