//go:build unix && !solaris && !aix

package backend

import (
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// tryLock takes the lock that bbolt takes too, which it then finds its own. Several readers can share it. ok is false
// if another process has it.
func tryLock(f *os.File, shared bool) (ok bool, err error) {
	how := unix.LOCK_EX
	if shared {
		how = unix.LOCK_SH
	}
	err = unix.Flock(int(f.Fd()), how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}

// mapFile maps size bytes of f for reading.
func mapFile(f *os.File, size int64) (data []byte, unmap func(), err error) {
	data, err = unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, nil, err
	}
	return data, func() {
		adviseDone(data)
		_ = unix.Munmap(data) // fails for a wrong argument only
	}, nil
}

// These tell the system how a mapped file will be read. Only speed depends on them, so errors do not matter.

// adviseRandom has the system read nothing but what is looked at.
func adviseRandom(data []byte) { _ = unix.Madvise(data, unix.MADV_RANDOM) }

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

// pageFaults returns how often this process has waited for the disk at a mapped page, or 0 if that is unknown.
func pageFaults() int64 {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // fails only for wrong arguments
	return int64(usage.Majflt)
}
