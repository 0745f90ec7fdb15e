//go:build linux || darwin || windows

package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestDiskSize(t *testing.T) {
	dir := t.TempDir()
	if free, capacity, err := DiskSize(dir); err != nil || free <= 0 || free > capacity {
		t.Errorf("%d of %d bytes are free: %v", free, capacity, err)
	}
	if _, _, err := DiskSize(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory returns %v", err)
	}
}

// Only readers share a lock, also after its directory was renamed.
func TestLockMovesWithDirectory(t *testing.T) {
	kinds := map[string]func(string) (io.Closer, error){"writer": OS().Lock, "reader": LockToRead}
	for first, lockFirst := range kinds {
		for second, lockSecond := range kinds {
			from := filepath.Join(t.TempDir(), "member")
			to := from + ".old"
			must.OK(t, OS().MkdirAll(from))
			must.OK(t, must.Get(OS().Create(filepath.Join(from, "LOCK")))(t).Close())
			held := must.Get(lockFirst(filepath.Join(from, "LOCK")))(t)
			must.OK(t, OS().Rename(from, to))

			other, err := lockSecond(filepath.Join(to, "LOCK"))
			if first == "reader" && second == "reader" {
				must.OK(t, err)
				must.OK(t, other.Close())
			} else if !errors.Is(err, ErrLocked) {
				t.Fatalf("a %s beside a %s gets %v", second, first, err)
			}
			must.OK(t, held.Close())
			must.OK(t, must.Get(OS().Lock(filepath.Join(to, "LOCK")))(t).Close())
		}
	}
}
