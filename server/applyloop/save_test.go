package applyloop

import (
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/mvcc/backend"
)

func TestWhichStoresHaveASavedIndex(t *testing.T) {
	path, free := filepath.Join(t.TempDir(), "db"), int64(1<<40)
	m, err := apply.Open(path, apply.Options{Backend: backend.Options{
		NoSync: true, FreeSpace: func(string) (int64, error) { return free, nil },
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // the file is deleted
	l := answering(t, m)
	l.o.Logger, l.o.SaveIndexBytes = zap.NewNop(), 1
	resting := false
	expect := func(when string, want bool) {
		t.Helper()
		if err := l.saveIndex(t.Context(), m, resting); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if _, err := os.Stat(path + ".index"); (err == nil) != want {
			t.Fatalf("%s: there is a saved index: %v", when, !want)
		}
	}
	expect("in a large store", true)
	if err := os.Remove(path + ".index"); err != nil {
		t.Fatal(err)
	}
	expect("after its deletion", true)
	free = 1 << 20
	expect("on a nearly full disk", false)
	free = 1 << 40
	expect("with room again", true)
	txn := m.KV.Begin()
	txn.Put([]byte("k"), nil, 0)
	txn.End()
	m.Publish()
	if err := m.KV.Compact(m.KV.Revision()); err != nil {
		t.Fatal(err)
	}
	resting = true
	expect("during a compaction that has passed it", false)
	for m.CompactStep(100) {
	}
	expect("during the rest after a save", false)
	resting = false
	expect("after that compaction", true)
	l.o.SaveIndexBytes = 1 << 30
	expect("in a small store", false)
	_ = m.Backend.Damaged(backend.ErrChanged)
	expect("in a small store with damage", true)
}
