//go:build !linux

package vfs

import (
	"os"
	"runtime"
)

// direct is empty, because WriteSync uses writeThenSync.
type direct struct{}

func (f *osFile) WriteSync(p []byte, off int64) (int, error) { return writeThenSync(f, p, off) }

// flush flushes everything. On Darwin, Go uses F_FULLFSYNC.
func (f *osFile) flush() error { return f.File.Sync() }

// Preallocate sets the length only. It does not reserve space.
func (f *osFile) Preallocate(size int64) error { return f.extend(size) }

// syncDirHandle flushes a directory. On Windows, the call would fail, so a power cut may undo a recent change of a name.
func syncDirHandle(d *os.File) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	return d.Sync()
}
