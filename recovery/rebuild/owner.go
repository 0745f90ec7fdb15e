package rebuild

// This file lets root work in directories of the member's user, who can put a symbolic link in the place of any name
// there, at any time. An os.Root cannot confine the whole work, because the data file and the WAL are opened by their
// paths. So root gives up its right to write, and the kernel refuses whatever the user could not do.

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// owner is the user for whom root creates the new files. The zero value changes nothing.
type owner struct{ uid, gid int }

// ownerOf returns the user who runs the member in a directory. A mount point may belong to root, although the files
// in it do not. A missing directory gets the owner of its parent.
func ownerOf(d datadir.Dir) owner {
	if os.Geteuid() != 0 {
		return owner{}
	}
	nearest := d.Root
	for !layout.MayExist(nearest) && nearest != filepath.Dir(nearest) {
		nearest = filepath.Dir(nearest)
	}
	for _, path := range []string{d.Member(), nearest, d.WAL} {
		// A link comes before its target, or its creator could choose any user.
		for _, stat := range []func(string) (fs.FileInfo, error){os.Lstat, os.Stat} {
			if info, err := stat(path); err == nil && ownerOfFile(info).uid != 0 {
				return ownerOfFile(info)
			}
		}
	}
	return owner{}
}

// GiveToOwner gives the member that root has restored in d to the user who owns the data directory. It changes nothing
// for other users, or if the directories belong to root.
func GiveToOwner(d datadir.Dir) error {
	o := ownerOf(d)
	// A member with --join creates its WAL at its first start.
	if err := o.give(d.Root, d.Member()); err != nil || !layout.MayExist(d.WAL) {
		return err
	}
	wal := absolute(d.WAL)
	base, _ := o.firstWritable(wal)
	return o.give(base, wal)
}

// act calls f with the owner's right to write, and with root's right to read. Goroutines that f starts have all rights
// of root, so they must not change files by their paths. If the system cannot separate the rights, f has all, too.
func (o owner) act(f func() error) error {
	if o == (owner{}) {
		return f()
	}
	return onNewGoroutine(func() error {
		if err := o.restrictThread(); err != nil {
			return err
		}
		return f()
	})
}

// actIn calls f, which changes names in dir. It acts as root if the owner can change neither dir nor the path to it,
// as with a mount point. Otherwise it is like act.
func (o owner) actIn(dir string, f func() error) error {
	if _, found := o.firstWritable(dir); found || o == (owner{}) {
		return o.act(f)
	}
	return onNewGoroutine(f)
}

// onNewGoroutine returns the result of f, which begins with the rights of the process.
func onNewGoroutine(f func() error) (err error) {
	var wg sync.WaitGroup
	wg.Go(func() { err = f() })
	wg.Wait()
	return err
}

// mayWrite reports whether the owner may create names in a directory.
func (o owner) mayWrite(dir fs.FileInfo) bool {
	has := ownerOfFile(dir)
	return has.uid == o.uid || has.gid == o.gid && dir.Mode()&0o020 != 0 || dir.Mode()&0o002 != 0
}

// firstWritable returns the highest directory on an absolute path in which the owner can replace names. If there is
// none, it returns the path itself.
func (o owner) firstWritable(path string) (first string, found bool) {
	first = path
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			continue
		}
		// In a directory such as /tmp, users can replace only their own files.
		shared := dir != path && info.Mode()&fs.ModeSticky != 0 && ownerOfFile(info).uid != o.uid
		if o.mayWrite(info) && !shared {
			first = dir
			found = true
		}
	}
	return first, found
}

// makeDir durably creates a directory and its missing parents for the owner.
func (o owner) makeDir(files vfs.FS, dir string) error {
	if found, err := layout.Exists(dir); found || err != nil {
		return err
	}
	parent := filepath.Dir(dir)
	if err := o.makeDir(files, parent); err != nil {
		return err
	}
	return o.actIn(parent, func() error {
		if err := files.MkdirAll(dir); err != nil {
			return err
		}
		return errors.Join(o.give(parent, dir), files.SyncDir(dir), files.SyncDir(parent))
	})
}

// giveWAL gives the owner a WAL directory in which it may not write, such as a new disk. A directory that has foreign
// subdirectories may be a typing error, and keeps its owner.
func (o owner) giveWAL(dir string) error {
	if info, err := os.Stat(dir); o == (owner{}) || err != nil || o.mayWrite(info) {
		return nil
	}
	entries, err := os.ReadDir(dir)
	foreign := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.IsDir() && e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), "member.")
	})
	if err != nil || foreign {
		return err
	}
	base, _ := o.firstWritable(dir)
	return within(base, dir, func(root *os.Root, name string) error { return root.Lchown(name, o.uid, o.gid) })
}

// give changes the owner of a directory and its contents. No link leads it out of base.
func (o owner) give(base, dir string) error {
	if o == (owner{}) {
		return nil
	}
	return within(base, dir, func(root *os.Root, name string) error {
		return fs.WalkDir(root.FS(), name, func(path string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			return root.Lchown(path, o.uid, o.gid)
		})
	})
}

// within opens base, and calls f with the name that path has there.
func within(base, path string, f func(root *os.Root, name string) error) error {
	name, err := filepath.Rel(base, path)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(base)
	if err != nil {
		return err
	}
	defer root.Close() // error ignored: Nothing is written through it.
	return f(root, name)
}
