package rebuild

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
)

// owner is the user to whom root gives the new files. The zero value changes nothing.
type owner struct{ uid, gid int }

// ownerOf returns the user who runs the member in a directory. A mount point may belong to root, although the files
// in it do not. A missing directory gets the owner of its parent.
func ownerOf(d datadir.Dir) owner {
	if os.Geteuid() != 0 {
		return owner{}
	}
	nearest := d.Root
	for !exists(nearest) && nearest != filepath.Dir(nearest) {
		nearest = filepath.Dir(nearest)
	}
	for _, path := range []string{d.Member(), nearest, d.WAL} {
		if info, err := os.Stat(path); err == nil && ownerOfFile(info).uid != 0 {
			return ownerOfFile(info)
		}
	}
	return owner{}
}

// GiveToOwner gives the member that root has restored in d to the user who owns the data directory. It changes nothing
// for other users, or if the directories belong to root.
func GiveToOwner(d datadir.Dir) error {
	o := ownerOf(d)
	if err := o.give(d.Member()); err != nil || d.WAL == "" {
		return err
	}
	wal, err := filepath.EvalSymlinks(d.WAL)
	if os.IsNotExist(err) {
		// A member with --join creates its WAL at its first start.
		return nil
	}
	if err != nil {
		return err
	}
	return o.give(wal)
}

// makeDir durably creates a directory and its missing parents for the owner.
func (o owner) makeDir(files vfs.FS, dir string) error {
	if exists(dir) {
		return nil
	}
	if err := o.makeDir(files, filepath.Dir(dir)); err != nil {
		return err
	}
	if err := files.MkdirAll(dir); err != nil {
		return err
	}
	if err := o.give(dir); err != nil {
		return err
	}
	return files.SyncDir(filepath.Dir(dir))
}

// give changes the owner of a directory and its contents. No link leads it out of the parent of that directory.
func (o owner) give(dir string) error {
	if o == (owner{}) {
		return nil
	}
	root, err := os.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer root.Close() // error ignored: Nothing is written through it.
	return fs.WalkDir(root.FS(), filepath.Base(dir), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(path, o.uid, o.gid)
	})
}
