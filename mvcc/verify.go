package mvcc

import (
	"bytes"
	"fmt"

	"github.com/coordd/coordd/mvcc/backend"
)

// Verify compares the index with the rows it stands for, and returns an error that names the first
// key for which they differ. It also calls onLive for each key that has a lease. It reads all rows,
// so it is for tests; see package pkg/verify. Writer only, after Publish.
func (s *Store) Verify(onLive func(key []byte, lease int64)) error {
	st, v, err := s.pin()
	if err != nil {
		return err
	}
	defer v.Release()
	newest := map[string]head{} // the last row of each key that exists
	var bad error
	recent := 0 // rows after the compacted revision
	err = v.Scan(Revision{}, backend.EndOf(st.rev), func(r backend.CheckedRow, row []byte) bool {
		id := r.RowID
		h, err := readHead(row)
		switch {
		case err != nil:
			bad = badRow(id, err)
		case len(row) == 0: // see readHead
			h.mod = id.Main
			newest[""] = h
		case id.Tombstone:
			delete(newest, string(h.key))
		case h.mod != id.Main:
			bad = wrongRevision(id, h)
		default:
			h.key = bytes.Clone(h.key)
			newest[string(h.key)] = h
		}
		if bad == nil && id.Main > st.compacted {
			if recent++; !st.index.Has(h.key, id) {
				bad = fmt.Errorf("the index lacks row %d.%d of key %q", id.Main, id.Sub, h.key)
			}
		}
		return bad == nil
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return fmt.Errorf("data file %s: %w", s.b.Path(), err)
	}
	if live := st.index.Live(); live != int64(len(newest)) {
		return fmt.Errorf("mvcc: the index counts %d keys, the rows hold %d", live, len(newest))
	}
	if n := st.index.ChangesAfter(st.compacted); n != recent {
		return fmt.Errorf("mvcc: the index has %d changes after revision %d, the rows hold %d", n, st.compacted, recent)
	}
	it := st.index.Seek(nil)
	for e, rev := it.Next(); e != nil; e, rev = it.Next() {
		h, ok := newest[e.Key()]
		indexed := head{
			key:     h.key,
			create:  e.Create(),
			mod:     rev.Main,
			version: e.Version(),
			lease:   e.Lease(),
		}
		if !ok || !indexed.equal(h) {
			return fmt.Errorf("mvcc: key %q: the index has %+v, the newest row %+v", e.Key(), indexed, h)
		}
		if h.lease != 0 {
			onLive(h.key, h.lease)
		}
	}
	return nil
}

func wrongRevision(id backend.RowID, h head) error {
	return fmt.Errorf("row %d.%d says that it is of revision %d", id.Main, id.Sub, h.mod)
}

// equal reports whether two rows of one key agree on all but the value.
func (h head) equal(o head) bool {
	return h.create == o.create && h.mod == o.mod && h.version == o.version && h.lease == o.lease
}

// VerifyEvent returns an error unless the store holds the change that e reports. Writer only, after
// Publish and before a compaction.
func (s *Store) VerifyEvent(e Event) error {
	v := s.b.View()
	defer v.Release()
	if v.Closed() || e.Tombstone {
		return nil
	}
	if row, ok := v.Row(e.Rev); !ok || !bytes.Equal(row, e.Row) {
		return fmt.Errorf("mvcc: the event of key %q at revision %d.%d is not what the store holds there", e.Key, e.Rev.Main, e.Rev.Sub)
	}
	return nil
}
