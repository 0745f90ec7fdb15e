package vfs

import (
	"cmp"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// flush calls fdatasync, which does not flush times. That saves a journal write if neither the
// length nor the blocks have changed.
func (f *osFile) flush() error {
	return f.control("fdatasync", func(fd int) error { return unix.Fdatasync(fd) })
}

func (f *osFile) Preallocate(size int64) error {
	f.unsynced.Store(true)
	err := f.control("fallocate", func(fd int) error { return unix.Fallocate(fd, 0, 0, size) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return f.extend(size)
	}
	return err
}

// control makes a system call on the descriptor. It repeats the call if a signal interrupts it.
func (f *osFile) control(op string, call func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var callErr error
	err = raw.Control(func(fd uintptr) {
		for {
			if callErr = call(int(fd)); !errors.Is(callErr, unix.EINTR) {
				return
			}
		}
	})
	if err != nil {
		err = os.ErrClosed // the only possible error, which has another type here
	} else {
		err = callErr
	}
	if err != nil {
		return pathErr(op, f.Name(), err)
	}
	return nil
}

// DiskSize returns the free and the whole space of the disk with dir, in bytes. A capacity of 0 is unknown.
func DiskSize(dir string) (free, capacity int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, pathErr("statfs", dir, err)
	}
	free, capacity = sizesOf(&st)
	return free, capacity, nil
}

// sizesOf converts blocks to bytes. Their unit is Frsize. Bsize is the best size of a transfer, and is
// far larger on some FUSE mounts.
func sizesOf(st *unix.Statfs_t) (free, capacity int64) {
	block := int64(cmp.Or(st.Frsize, st.Bsize)) // their type depends on the architecture
	return int64(st.Bavail) * block, int64(st.Blocks) * block
}

func syncDirHandle(d *os.File) error { return d.Sync() }
