package pace

import (
	"os"
	"path/filepath"
	"time"
)

// freeStep is the number of bytes that Free releases at once. A disk that discards 1 GB/s takes 8 ms for it.
const freeStep = 8 << 20

// Pinned keeps the space of a file that is about to be deleted or replaced. Otherwise the file system would free
// gigabytes at once, and all other reads and flushes would wait for seconds, above all if the disk must
// discard them. The zero value keeps nothing. Its owner must call Free or Drop.
type Pinned struct{ file *os.File }

// Drop ends the pin without changing the file. If the file has no name, its space is freed at once.
func (p Pinned) Drop() {
	_ = p.file.Close() // nothing was written that matters; a nil file only returns an error
}

// Free releases the space in pieces, and pauses after each one for as long as it took, unless the disk is nearly
// full. When hurry is closed, it releases the rest at once. free is the method Free of a file system.
//
// The caller must have closed the file, and made the loss of its name durable. Free does not change a file that still
// has a name, such as a hard link, or that anybody else has open.
func (p Pinned) Free(hurry <-chan struct{}, free func(dir string) (int64, error)) {
	if p.file == nil {
		return
	}
	defer p.Drop()
	for size := abandoned(p.file) - freeStep; size > 0; size -= freeStep {
		select {
		case <-hurry:
			return
		default:
		}
		begin := time.Now()
		// Without the flush, a file system with a journal would collect the pieces.
		if p.file.Truncate(size) != nil || p.file.Sync() != nil {
			return
		}
		if room, err := free(filepath.Dir(p.file.Name())); err == nil && Grade(room, size) == Ample {
			select {
			case <-time.After(time.Since(begin)):
			case <-hurry:
			}
		}
	}
}
