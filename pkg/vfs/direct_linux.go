package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// direct is a second handle of a file. Its writes bypass the page cache (O_DIRECT) and are durable
// when they return (O_DSYNC). So one system call replaces a write and a flush, and the kernel need
// not search for dirty pages. The first WriteSync that can use the handle opens it.
type direct struct {
	mu    sync.Mutex // guards the fields below
	tried bool
	file  *os.File // nil if not tried, or not supported
}

// WriteSync implements File.
func (f *osFile) WriteSync(p []byte, off int64) (int, error) {
	if f.readOnly || !aligned(p, off) || f.unsynced.Load() {
		return writeThenSync(f, p, off)
	}
	file := f.direct.handle(f.File)
	if file == nil {
		return writeThenSync(f, p, off)
	}
	n, err := file.WriteAt(p, off)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, os.ErrClosed) {
		// EINVAL: the file system needs larger blocks. ErrClosed: another write has found that out,
		// or the file is closed. The disk has not failed in either case.
		f.direct.giveUp()
		return writeThenSync(f, p, off)
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		failed.Path = f.Name() // instead of the name of the second handle
	}
	return n, err
}

// handle returns the second handle of file, or nil if it is not supported. It does not depend on
// the name of the file, which may have changed.
func (d *direct) handle(file *os.File) *os.File {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tried {
		return d.file
	}
	d.tried = true
	raw, err := file.SyscallConn()
	if err != nil {
		return nil
	}
	_ = raw.Control(func(fd uintptr) { // fails only for a closed file, as the next write will
		var on unix.Statfs_t
		if err := unix.Fstatfs(int(fd), &on); err != nil || !syncsDirectWrites(uint32(on.Type)) { // some types do not fit into an int32
			return
		}
		if got, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0); err == nil {
			d.file = got
		}
	})
	return d.file
}

// syncsDirectWrites reports whether a write with O_DIRECT and O_DSYNC is durable when it returns, on a
// file system of this type and on every kernel. On all others, WriteSync uses fdatasync. FUSE, for example, may
// complete such a write without a flush, and other file systems may be based on FUSE.
func syncsDirectWrites(fileSystem uint32) bool {
	return fileSystem == unix.EXT4_SUPER_MAGIC || fileSystem == unix.XFS_SUPER_MAGIC
}

// giveUp closes the second handle. It is not opened again.
func (d *direct) giveUp() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file != nil {
		_ = d.file.Close() // each write has reported its own error
		d.file = nil
	}
}

func (f *osFile) Close() error {
	f.direct.giveUp()
	return f.File.Close()
}
