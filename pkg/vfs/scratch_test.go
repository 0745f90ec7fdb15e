package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestObserverSeesFirstAndLastCopy(t *testing.T) {
	var seen []bool
	ObserveScratch(func(exist bool) { seen = append(seen, exist) })
	defer ObserveScratch(func(bool) {})
	forget := TrackScratch(filepath.Join(t.TempDir(), "file"))
	dir, remove, err := ScratchDir(t.TempDir(), "copy")
	must.OK(t, err)
	if _, _, err := ScratchDir(filepath.Join(dir, "missing"), "copy"); err == nil {
		t.Error("a directory was created in a missing one")
	}
	forget()
	forget()
	if !slices.Equal(seen, []bool{true}) {
		t.Errorf("with one copy left, the observer has seen %v", seen)
	}
	remove()
	if _, err := os.Stat(dir); !os.IsNotExist(err) || !slices.Equal(seen, []bool{true, false}) {
		t.Errorf("after the removal: %v, and the observer has seen %v", err, seen)
	}
}

func TestAbandon(t *testing.T) {
	kept := t.TempDir()
	TrackScratch(kept)()
	dir, _, err := ScratchDir(t.TempDir(), "copy")
	must.OK(t, err)
	must.OK(t, os.WriteFile(filepath.Join(dir, "db"), nil, 0o600))
	busy, stuck := errors.New("busy once"), errors.New("stuck")
	next := busy
	TrackScratchFunc(func() (err error) {
		err, next = next, nil
		return err
	})
	TrackScratchFunc(func() error { return stuck })

	if err := AbandonScratch(); !errors.Is(err, stuck) || errors.Is(err, busy) {
		t.Errorf("got %v, want only the lasting error", err)
	}
	if mu.TryLock() {
		t.Error("an owner can still forget its copy, and rename it")
	}
	clear(copies)
	mu.Unlock()
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the copy is left: %v", err)
	}
	must.Get(os.Stat(kept))(t)
}
