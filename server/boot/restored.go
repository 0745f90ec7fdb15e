package boot

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// seedData returns the name that restored data have from the founding until the member has a WAL.
func seedData(d datadir.Dir) string { return filepath.Join(d.Snap(), layout.SeedData) }

// plant lets a founder begin with a copy of the restored data. An interrupted start needs the original again. Until now
// that was the data file, so that a release without seeds does not start empty.
func plant(d datadir.Dir, seed restored.Seed, n *datadir.New) error {
	n.Successor = seed.Successor
	n.Clock = apply.Clock(seed.Clock)
	n.ClockSetsLevel = !seed.KeepLevel
	n.Fill = func(path string) error {
		from, err := os.Open(seedData(d))
		if err != nil {
			return err
		}
		defer from.Close()
		to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(to, from)
		return errors.Join(err, to.Close())
	}
	_, err := os.Stat(seedData(d))
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Rename(d.Data(), seedData(d))
	} else if err == nil {
		err = os.RemoveAll(d.Data()) // the copy of an interrupted start
	}
	return errors.Join(err, vfs.NoSync(d.FS).SyncDir(d.Snap()))
}

// dropSeed removes the seed of a member that has a WAL, if there is one.
func dropSeed(d datadir.Dir) error {
	path := filepath.Join(d.Member(), layout.Seed)
	if _, err := d.FS.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return os.RemoveAll(seedData(d))
	}
	if err := errors.Join(d.FS.Remove(path), d.FS.SyncDir(d.Member())); err != nil {
		return err
	}
	return os.RemoveAll(seedData(d))
}
