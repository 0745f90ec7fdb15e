package index

import (
	"iter"

	"github.com/coordd/coordd/mvcc/backend"
)

// Has reports whether the row id is among the changes of key.
func (s Snapshot) Has(key []byte, id backend.RowID) (ok bool) {
	if e := s.Get(key); e != nil {
		_, ok = e.Checksum(id)
	}
	return ok
}

// Rows iterates over rows of the keys in [from, to), in the order of the keys: the row that each key had at main
// revision base, and its later ones up to main revision last, including tombstones.
func (s Snapshot) Rows(from, to []byte, base, last int64) iter.Seq2[*Entry, backend.CheckedRow] {
	return func(yield func(*Entry, backend.CheckedRow) bool) {
		it := s.seek(from, walkAll, 0)
		for e := it.next(); e != nil && (to == nil || e.key < string(to)); e = it.next() {
			if c, ok := e.changeAt(base); ok && !c.dead() && !yield(e, c.row()) {
				return
			}
			for c, i := e.last, len(e.older); c.main > base; c = e.older[i] {
				if c.main <= last && !yield(e, c.row()) {
					return
				}
				if i--; i < 0 {
					break
				}
			}
		}
	}
}

// ChangesAfter returns the number of changes after main revision main.
func (s Snapshot) ChangesAfter(main int64) (n int) {
	s.EachChange(main, func(backend.Revision) { n++ })
	return n
}

// EachChange calls visit for the changes after main revision main, in no order. It visits only the leaves that have
// changed since then.
func (s Snapshot) EachChange(main int64, visit func(backend.Revision)) {
	it := s.seek(nil, walkChanged, main)
	for e := it.next(); e != nil; e = it.next() {
		if e.last.main <= main {
			continue
		}
		visit(e.last.revision())
		for i := len(e.older) - 1; i >= 0 && e.older[i].main > main; i-- {
			visit(e.older[i].revision())
		}
	}
}
