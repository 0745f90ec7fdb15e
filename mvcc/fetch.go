package mvcc

import (
	"iter"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/mvcc/index"
)

// Fetch has the system read the rows that some keys had at some revisions, 0 for the current one. It does not even
// look at wanted unless the file is [backend.Backend.Cold]. Any goroutine; wanted must not read from the store.
func (s *Store) Fetch(wanted iter.Seq2[[]byte, int64]) {
	if !s.b.Cold() {
		return
	}
	st, v, err := s.pin()
	if err != nil {
		return
	}
	defer v.Release()
	var rows []Revision
	for key, at := range wanted {
		r := reader{index: st.index, at: at, past: at > 0}
		if _, rev, ok := r.find(key); ok {
			rows = append(rows, rev)
		}
	}
	v.Fetch(rows)
}

// fetchAhead has the system read the rows of the next keys of a range, if the file is cold. it is a copy of the reader's
// iterator, and limit the number of keys that it may still visit, or not positive for all. fetchAhead returns the number of
// keys after which it wants to be called again.
func (r *reader) fetchAhead(it index.Iter, to []byte, limit int64) int64 {
	if !r.view.Cold() {
		return backend.RecheckRows
	}
	if limit <= 0 || limit > backend.FetchRows {
		limit = backend.FetchRows
	}
	rows := make([]Revision, 0, limit)
	for range limit {
		e, rev := it.Next()
		if e == nil || to != nil && e.Key() >= string(to) {
			break
		}
		rows = append(rows, rev)
	}
	r.view.Fetch(rows)
	return backend.FetchRows
}
