package recovery

// This file deletes the files of the replaced member that the table of package layout gives up: its held WAL segments.

import (
	"os"
	"path/filepath"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

// makeRoom deletes the held segments of the stopped member in d, and reports whether there were any.
func makeRoom(d datadir.Dir) bool {
	if !wal.Exists(vfs.OS(), d.WALDir()) {
		return false
	}
	lock, err := d.Lock()
	if err != nil {
		return false
	}
	defer lock.Close() // error ignored: the next attempt reports a lock that is still held
	return deleteHeld(d.WALDir())
}

// deleteHeld deletes the held segments in the directory of a WAL that is locked, and reports whether it has deleted a
// file. It ignores errors, because these files only take space.
func deleteHeld(dir string) (deleted bool) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if layout.Recover.Fate(layout.InWAL, e.Name()) == layout.Deleted && os.Remove(filepath.Join(dir, e.Name())) == nil {
			deleted = true
		}
	}
	return deleted
}
