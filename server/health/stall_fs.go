package health

import (
	"github.com/coordd/coordd/pkg/vfs"
)

// FS returns a file system whose changes of files are operations of d.
func (d *WatchedDisk) FS(fs vfs.FS) vfs.FS { return watchedFS{fs, d} }

type watchedFS struct {
	vfs.FS
	disk *WatchedDisk
}

func (w watchedFS) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return watchedFile{f, w.disk}, nil
}

func (w watchedFS) Create(name string) (vfs.File, error) {
	defer w.disk.end(w.disk.begin())
	return w.file(w.FS.Create(name))
}

func (w watchedFS) OpenReadWrite(name string) (vfs.File, error) {
	defer w.disk.end(w.disk.begin())
	return w.file(w.FS.OpenReadWrite(name))
}

func (w watchedFS) Rename(from, to string) error {
	defer w.disk.end(w.disk.begin())
	return w.FS.Rename(from, to)
}

func (w watchedFS) Remove(name string) error {
	defer w.disk.end(w.disk.begin())
	return w.FS.Remove(name)
}

func (w watchedFS) SyncDir(dir string) error {
	defer w.disk.end(w.disk.begin())
	return w.FS.SyncDir(dir)
}

type watchedFile struct {
	vfs.File
	disk *WatchedDisk
}

func (w watchedFile) WriteAt(p []byte, off int64) (int, error) {
	defer w.disk.end(w.disk.begin())
	return w.File.WriteAt(p, off)
}

func (w watchedFile) WriteSync(p []byte, off int64) (int, error) {
	defer w.disk.end(w.disk.begin())
	return w.File.WriteSync(p, off)
}

func (w watchedFile) Sync() error {
	defer w.disk.end(w.disk.begin())
	return w.File.Sync()
}

func (w watchedFile) Truncate(size int64) error {
	defer w.disk.end(w.disk.begin())
	return w.File.Truncate(size)
}

func (w watchedFile) Preallocate(size int64) error {
	defer w.disk.end(w.disk.begin())
	return w.File.Preallocate(size)
}
