package backend

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// punchHole frees the blocks of n bytes at an offset of f. The bytes are zero afterwards, and f keeps its length.
func punchHole(f *os.File, off, n int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fallocate", err)
		}
	}
}

// diskUse returns the space that a file takes on its disk, in bytes, and whether that is known.
func diskUse(path string) (size int64, ok bool) {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	return st.Blocks * 512, err == nil
}
