package index

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/mvcc/backend"
)

// Has reports whether the row id is among the changes of key.
func (s Snapshot) Has(key []byte, id backend.RowID) bool {
	e := s.Get(key)
	if e == nil {
		return false
	}
	want := pack(id.Revision, id.Tombstone)
	i, found := slices.BinarySearchFunc(e.older, want, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.main, b.main), cmp.Compare(a.sub, b.sub))
	})
	return e.last == want || found && e.older[i] == want
}

// Touched reports whether a key in [from, to) has an entry, live or dead. A to of one zero byte is no upper end.
func (s Snapshot) Touched(from, to []byte) bool {
	it := s.seek(from, walkAll, 0)
	e := it.next()
	return e != nil && (string(to) == "\x00" || e.key < string(to))
}

// ChangesAfter returns the number of changes after main revision main. It visits all entries.
func (s Snapshot) ChangesAfter(main int64) (n int) {
	it := s.seek(nil, walkAll, 0)
	for e := it.next(); e != nil; e = it.next() {
		for i := len(e.older) - 1; i >= 0 && e.older[i].main > main; i-- {
			n++
		}
		n += int(one(e.last.main > main))
	}
	return n
}
