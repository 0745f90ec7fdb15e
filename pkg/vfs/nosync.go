package vfs

// This file provides a file system that omits every fsync, for members with --unsafe-no-fsync.

// NoSyncIf returns fs without its flushes if omit is set, and otherwise fs itself.
func NoSyncIf(omit bool, fs FS) FS {
	if omit {
		return unsyncedFS{fs}
	}
	return fs
}

// NoSync returns the operating system's file system, without flushes if [NoSyncIf] has removed those of like. It is for
// the data file and its directories, which bbolt needs there whichever file system has the member's other files.
func NoSync(like FS) FS {
	_, omit := like.(unsyncedFS)
	return NoSyncIf(omit, OS())
}

type unsyncedFS struct{ FS }

func (u unsyncedFS) Open(name string) (File, error) { return wrap(u.FS.Open(name)) }

func (u unsyncedFS) Create(name string) (File, error) { return wrap(u.FS.Create(name)) }

func (u unsyncedFS) OpenReadWrite(name string) (File, error) {
	return wrap(u.FS.OpenReadWrite(name))
}

func (unsyncedFS) SyncDir(string) error { return nil }

func wrap(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ File }

func (unsyncedFile) Sync() error { return nil }

func (f unsyncedFile) WriteSync(p []byte, off int64) (int, error) { return f.WriteAt(p, off) }
