package mvcc

import (
	"iter"
	"math"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/mvcc/index"
)

// Fetch has the system read the rows that some reads of single keys will need. It does not even look at the reads
// unless the file is [backend.Backend.Cold]. Any goroutine; reads must not use the store.
func (s *Store) Fetch(reads iter.Seq2[[]byte, RangeOptions]) {
	if !s.b.Cold() {
		return
	}
	st, v, err := s.pin()
	if err != nil {
		return
	}
	defer v.Release()
	var rows []Revision
	for key, o := range reads {
		r := reader{
			index:    st.index,
			at:       o.Rev,
			past:     o.Rev > 0,
			unproven: s.unproven,
		}
		if e, rev, ok := r.find(key); ok && !r.indexed(e, rev, &o) {
			rows = append(rows, rev)
		}
	}
	v.Fetch(rows)
}

// fetchAhead has the system read the next rows of a range, if the file is cold. it is a copy of the reader's iterator,
// which has visited some keys. fetchAhead returns the number of keys after which it wants to be called again.
func (r *reader) fetchAhead(it index.Iter, to []byte, o RangeOptions, visited int64) int64 {
	if o.KeysOnly && !o.Exact && !r.past {
		return math.MaxInt64 // it has visited none, and needs no row
	}
	if !r.view.Cold() {
		return backend.RecheckRows
	}
	keys := int64(backend.FetchRows)
	if o.Limit > 0 {
		keys = min(keys, o.Limit-visited)
	}
	var rows []Revision
	for range keys {
		e, rev := it.Next()
		if e == nil || to != nil && e.Key() >= string(to) {
			break
		}
		if !r.indexed(e, rev, &o) {
			rows = append(rows, rev)
		}
	}
	r.view.Fetch(rows)
	return backend.FetchRows
}
