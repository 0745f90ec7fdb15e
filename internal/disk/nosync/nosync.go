// Package nosync provides a file system that omits every fsync, for members with --unsafe-no-fsync.
package nosync

import "github.com/coordd/coordd/pkg/vfs"

// If returns fs without its flushes if omit is set, and otherwise fs itself.
func If(omit bool, fs vfs.FS) vfs.FS {
	if omit {
		return unsyncedFS{fs}
	}
	return fs
}

// OS returns the operating system's file system, without flushes if [If] has removed those of like. It is for the data
// file and its directories, which bbolt needs there whichever file system has the member's other files.
func OS(like vfs.FS) vfs.FS {
	_, omit := like.(unsyncedFS)
	return If(omit, vfs.OS())
}

type unsyncedFS struct{ vfs.FS }

func (u unsyncedFS) Open(name string) (vfs.File, error) { return wrap(u.FS.Open(name)) }

func (u unsyncedFS) Create(name string) (vfs.File, error) { return wrap(u.FS.Create(name)) }

func (u unsyncedFS) OpenReadWrite(name string) (vfs.File, error) {
	return wrap(u.FS.OpenReadWrite(name))
}

func (unsyncedFS) SyncDir(string) error { return nil }

func wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

func (f unsyncedFile) WriteSync(p []byte, off int64) (int, error) { return f.WriteAt(p, off) }
