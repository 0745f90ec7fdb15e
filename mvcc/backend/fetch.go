package backend

import (
	"bytes"
	"slices"
)

const (
	// FetchRows is the number of rows that a reader should fetch at a time, while the file is [Backend.Cold].
	FetchRows = 64
	// RecheckRows is the number of rows after which a reader that does not fetch should call [Backend.Cold] again.
	RecheckRows = 16
)

// Fetch has the system read the leaves of some rows, many at a time, and waits for them together. A reader
// would wait for each block in turn. Of a very large leaf it requests only the keys. Fetch is advice: it ignores
// rows that are not in the file, and leaves damage to the reader.
func (v *View) Fetch(rows []Revision) {
	for some := range slices.Chunk(rows, leafBatch) {
		v.fetch(func(c *checker, f *finder) (ids []uint64) {
			for _, row := range some {
				key := EncodeRowKey(RowID{Revision: row})
				if t, i, err := f.find(c, key.Bytes()); err == nil {
					ids = append(ids, t.child(i).id)
				}
			}
			return ids
		})
	}
}

// fetchFrom is Fetch for the next leaves from the row key on, up to a revision. It returns the first key after them,
// or nil if no more are needed.
func (v *View) fetchFrom(key []byte, to Revision) (next []byte) {
	last := EncodeRowKey(RowID{Revision: to, Tombstone: true})
	v.fetch(func(c *checker, f *finder) (ids []uint64) {
		for at := key; at != nil && bytes.Compare(at, last.Bytes()) <= 0; {
			if len(ids) == FetchRows {
				next = at
				break
			}
			t, i, err := f.find(c, at)
			if err != nil {
				break
			}
			ids, at = append(ids, t.child(i).id), t.child(i).high
		}
		return ids
	})
	return next
}

// fetch requests the leaves that choose finds.
func (v *View) fetch(choose func(*checker, *finder) []uint64) {
	if v.Closed() {
		return
	}
	c, f := txPages(v.file.db, v.file.tx), finder{root: uint64(v.file.rows.Root())}
	_ = guard(func() (err error) {
		if f.root == 0 { // the bucket has no page of its own
			return nil
		}
		if f.height, err = c.height(f.root); err != nil || f.height == 0 {
			return err
		}
		ids := slices.DeleteFunc(slices.Compact(choose(&c, &f)), func(id uint64) bool { return id >= c.unused })
		if len(ids) > 0 {
			usual := &v.file.db.usualBlocks
			usual.Store(c.fetchGuessing(ids, max(usual.Load(), 1)))
		}
		return nil
	})
}

// fetchGuessing requests guess blocks of each leaf, waits for the headers, and requests what is missing. With a right
// guess, a leaf takes one request to the disk instead of two in a row. It returns the guess for the next call.
func (c *checker) fetchGuessing(ids []uint64, guess uint64) (next uint64) {
	r := readAhead{data: c.data}
	for _, id := range ids {
		c.request(&r, id, 0, guess)
	}
	r.load()
	r.blocks, next = r.blocks[:0], largeLeaf
	for _, id := range ids {
		blocks := c.blocksOf(id)
		if next = min(next, blocks); blocks <= maxAdvice {
			c.request(&r, id, guess, blocks)
		} else {
			r.keys(id*c.pageSize, c.pageSize)
		}
	}
	r.load()
	return next
}
