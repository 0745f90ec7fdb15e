// Package simfs has file systems with which tests simulate disk faults and power cuts. They implement [vfs.FS].
//
//   - [NewMem] returns a file system in memory, which records what was made durable. [Mem.Crash]
//     returns a possible state of the disk after a power cut. [Mem.Kill] returns the state that the
//     next process sees after kill -9.
//   - [WithFaults] adds faults to another file system: the operations in a [Plan] fail, write in
//     part, are slow, or return wrong data.
//
// # Power cuts in Mem
//
// The model is a disk that obeys flushes and writes sectors of [vfs.SectorSize] bytes atomically, with
// a file system that keeps no order:
//
//   - Bytes written before the last Sync of their file survive.
//   - Each sector written since then has, independently of the others, its content from before or
//     after any one of those writes.
//   - If the length of a file has changed since the last Sync, the file has the old or the new
//     length.
//   - If a name was created, renamed or removed since the last SyncDir of its directory, this
//     change may be lost. Later changes may survive without earlier ones. A rename within a
//     directory is atomic.
//   - A directory whose parent was not synced may be missing, with all that it contains.
//
// The caller supplies the random source. The package uses no time and no global state, so a
// simulation with the same source gets the same disk.
//
// All types may be used from several goroutines at once. Mem cleans paths and takes relative ones
// as relative to its root.
package simfs

import (
	"io/fs"
	"path/filepath"

	"github.com/coordd/coordd/pkg/vfs"
)

// writeThenSync implements WriteSync with the other methods of f, so that their faults apply.
func writeThenSync(f vfs.File, p []byte, off int64) (int, error) {
	n, err := f.WriteAt(p, off)
	if err != nil {
		return n, err
	}
	return n, f.Sync()
}

func pathErr(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Clean(name), Err: err}
}
