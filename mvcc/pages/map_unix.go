//go:build unix && !solaris && !aix

package pages

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// mapFile maps size bytes of f for reading. The system does not read ahead in the map.
func mapFile(f *os.File, size int64) (data []byte, unmap func(), err error) {
	data, err = unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, nil, err
	}
	_ = unix.Madvise(data, unix.MADV_RANDOM) // only speed depends on it
	return data, func() {
		adviseDone(data)
		_ = unix.Munmap(data) // fails for a wrong argument only
	}, nil
}

// These tell the system how a mapped file will be read. Only speed depends on them, so errors do not matter.

// adviseSoon has the system begin to read data, which begins at a page.
func adviseSoon(data []byte) { _ = unix.Madvise(data, unix.MADV_WILLNEED) }

// unmapStep is the number of bytes that adviseDone handles at once.
const unmapStep = 32 << 20

// adviseDone takes the pages of a mapped file out of the map, in pieces. They stay in the page cache. Call it before a
// large map ends: munmap would do this at once, and keep the process from mapping other memory meanwhile.
func adviseDone(data []byte) {
	for part := range slices.Chunk(data, unmapStep) {
		_ = unix.Madvise(part, unix.MADV_DONTNEED)
	}
}
