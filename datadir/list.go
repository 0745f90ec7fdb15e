package datadir

import (
	"errors"
	"io/fs"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

// List returns the names in one of the member's directories on FS. A missing directory has none. A
// directory that cannot be read is an error.
func (d Dir) List(dir string) ([]string, error) {
	names, err := d.fs().List(dir)
	switch {
	case err == nil:
		return names, nil
	case layout.Absent(err):
		return nil, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, d.notOwner(err)
	}
	return nil, advice.Errorf(advice.DirUnreadable, "cannot read directory %s: %w", dir, err)
}

// HasWAL reports whether there is a WAL of coordd. It returns an error if it cannot tell.
func (d Dir) HasWAL() (bool, error) {
	names, err := d.List(d.WALDir())
	return err == nil && wal.Exists(listed{d.fs(), names}, d.WALDir()), err
}

// listed is a file system whose List returns names that were read before, and so cannot fail.
type listed struct {
	vfs.FS
	names []string
}

func (l listed) List(string) ([]string, error) { return l.names, nil }
