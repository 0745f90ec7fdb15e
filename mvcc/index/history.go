package index

import "github.com/coordd/coordd/mvcc/backend"

// Has reports whether the row id is among the changes of key.
func (s Snapshot) Has(key []byte, id backend.RowID) (ok bool) {
	if e := s.Get(key); e != nil {
		_, ok = e.Checksum(id)
	}
	return ok
}

// Touched reports whether a key in [from, to) has an entry, live or dead. A to of one zero byte is no upper end.
func (s Snapshot) Touched(from, to []byte) bool {
	it := s.seek(from, walkAll, 0)
	e := it.next()
	return e != nil && (string(to) == "\x00" || e.key < string(to))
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
