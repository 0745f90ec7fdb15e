package backend

import (
	"slices"

	"github.com/coordd/coordd/mvcc/pages"
)

const (
	// FetchRows is the number of rows that a reader should fetch at a time, while the file is [Backend.Cold].
	FetchRows = 64
	// RecheckRows is the number of rows after which a reader that does not fetch should call [Backend.Cold] again.
	RecheckRows = 16
	// largeRow is the size, in bytes, from which on asking for a row costs little beside reading it.
	largeRow = 12 << 10
)

// Prefetch has the system read a large row in one piece. bbolt tells the system not to read ahead, so it would read
// each page of the row when that is used. Call it before you read many whole rows, which may not be in memory.
func Prefetch(row []byte) {
	if len(row) >= largeRow {
		pages.Prefetch(row)
	}
}

// Fetch has the system read the leaves of some rows, many at a time, and waits for them together. A reader
// would wait for each block in turn. Of a very large leaf it requests only the keys. Fetch is advice: it ignores
// rows that are not in the file, and leaves damage to the reader.
func (v *View) Fetch(rows []Revision) {
	if v.Closed() {
		return
	}
	for some := range slices.Chunk(rows, pages.Batch) {
		if v.backend != nil && v.backend.o.OnFetch != nil {
			v.backend.o.OnFetch()
		}
		key := func(i int) pages.Key { return pageKey(RowID{Revision: some[i]}) }
		v.file.db.fetcher.Rows(v.file.rows.Tree(), pages.Keys{Len: len(some), At: key})
	}
}

// fetchFrom is Fetch for the next leaves from the row key on, up to a revision. It returns the first key after them,
// or nil if no more are needed.
func (v *View) fetchFrom(key []byte, to Revision) (next []byte) {
	last := EncodeRowKey(RowID{Revision: to, Tombstone: true})
	return v.file.db.fetcher.Range(v.file.rows.Tree(), key, last.Bytes(), FetchRows)
}

func pageKey(id RowID) pages.Key {
	key := EncodeRowKey(id)
	return pages.KeyOf(key.Bytes())
}

func pageKeys(rows []CheckedRow) pages.Keys {
	return pages.Keys{Len: len(rows), At: func(i int) pages.Key { return pageKey(rows[i].RowID) }}
}
