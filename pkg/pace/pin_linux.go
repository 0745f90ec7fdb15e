package pace

import (
	"os"

	"golang.org/x/sys/unix"
)

// Pin pins the file at path. If it cannot open the file, it pins nothing.
func Pin(path string) Pinned {
	f, _ := os.OpenFile(path, os.O_RDWR, 0)
	return Pinned{f}
}

// abandoned returns the size of f if it has no name, and is not open anywhere else. Otherwise, or
// if that is unknown, it returns 0. A memory map counts as open, except on overlayfs once its descriptor is closed.
func abandoned(f *os.File) int64 {
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Nlink != 0 {
		return 0
	}
	// Only the sole user of a file gets a write lease, see fcntl(2). Without a name, no other one can follow.
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return 0
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK); err != nil {
		return 0
	}
	return st.Size
}
