package mvcc_test

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// A snapshot that etcdutl has restored with --bump-revision has an empty row at the new revision. No
// request sees it, and it stays through compactions.
func TestEmptyRow(t *testing.T) {
	b, err := backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close() // error ignored: the test is over
	s, err := mvcc.Open(b, mvcc.Options{})
	if err != nil {
		t.Fatal(err)
	}
	txn := s.Begin()
	txn.Put([]byte("k"), []byte("v"), 0)
	txn.End()
	b.AppendRow(mvcc.Revision{Main: 1000}, false, nil)
	if err := b.Commit(backend.Position{Index: 1}, true); err != nil {
		t.Fatal(err)
	}
	s.Close()
	for range 2 {
		if s, err = mvcc.Open(b, mvcc.Options{}); err != nil {
			t.Fatal(err)
		}
		all := []byte{0}
		r, err := s.Range(all, all, mvcc.RangeOptions{}, func([]byte) error { return nil })
		if err != nil || r.Count != 1 || r.Rev != 1000 {
			t.Errorf("%+v, %v", r, err)
		}
		if err := s.Verify(func([]byte, int64) {}); err != nil {
			t.Error(err)
		}
		if _, err := s.HashKV(t.Context(), 0); err != nil {
			t.Error(err)
		}
		_ = s.Compact(1000) // fails the second time
		for s.CompactStep(10) {
		}
		s.Publish()
		if err := s.Verify(func([]byte, int64) {}); err != nil {
			t.Error(err)
		}
		if err := b.Commit(backend.Position{Index: 2}, true); err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
}
