package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for _, st := range []unix.Statfs_t{{Bsize: 1 << 20, Frsize: 4096}, {Bsize: 4096}} {
		st.Bavail, st.Blocks = 1, 2
		if free, capacity := sizesOf(&st); free != 4096 || capacity != 8192 {
			t.Errorf("%+v: %d of %d bytes are free", st, free, capacity)
		}
	}
}
