package main

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
)

// A large saved index postpones the next collection, unless the environment decides.
func TestGCExpectsIndex(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	dir := t.TempDir()
	expect := func(when string, tuner *gcTuner, want int) {
		t.Helper()
		if tuner.expectIndex(dir); tuner.current != want {
			t.Errorf("%s: %d %%, want %d", when, tuner.current, want)
		}
	}
	expect("without a saved index", &gcTuner{current: gcMaxPercent}, gcMaxPercent)
	path := filepath.Join(dir, "member", "snap", "db.index")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, make([]byte, gcFirstHeap), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("with one", &gcTuner{current: gcPercent}, 100*indexExpansion)
	expect("with a small one", &gcTuner{current: gcMaxPercent}, gcMaxPercent)
	expect("with a limit", tuneGC([]string{"GOMEMLIMIT=1GiB"}), gcPercent)
}
