package boot

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
)

// settle makes durable what a killed process may have left in the locked directory d: its last
// commit to the data file, which is on data, and the names of its small files. snap.Open does the
// same for the names in Dir.Snap, and wal.Open for the WAL.
func settle(d datadir.Dir, data vfs.FS) error {
	db, err := data.OpenReadWrite(d.Data())
	switch {
	case err == nil:
		err = errors.Join(db.Sync(), db.Close())
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	default:
		return fmt.Errorf("cannot open data file: %w", err)
	}
	if err := errors.Join(err, d.FS.SyncDir(d.Member()), d.FS.SyncDir(d.WALDir())); err != nil {
		return fmt.Errorf("cannot sync data directory %s: %w; check its disk", d.Root, err)
	}
	return nil
}
