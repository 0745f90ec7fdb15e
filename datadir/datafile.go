package datadir

// This file finds the data file that the WAL of a stopped member continues.

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
)

// FindDataFile returns the data file for a WAL that begins at start. That is the verified snapshot beside installed if
// the member has received one, and has stopped before it installed it. Otherwise it is installed, and the caller must
// check that no entries are missing between that file and the WAL.
func FindDataFile(ctx context.Context, installed string, start wal.Position) (string, error) {
	at, err := backend.PositionOf(installed)
	if err == nil && at.Index >= start.Index {
		return installed, nil
	}
	dir := filepath.Dir(installed)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		// The store would create the directory.
		return installed, nil
	}
	snaps, err := snap.Open(vfs.OS(), dir, snap.Options{})
	if err != nil {
		return "", err
	}
	path, err := snaps.Find(start)
	if errors.Is(err, snap.ErrNotFound) {
		return installed, nil
	}
	if err != nil {
		return "", err
	}
	return path, snaps.Verify(ctx, start)
}
