package pace

import "cmp"

// piece is the number of bytes after which a Flusher flushes. A disk that writes 100 MB/s takes 20 ms for it.
const piece = 2 << 20

// Flusher flushes a large file in pieces while it is written. Otherwise the system would write all of it at once,
// and the WAL would wait. The next piece is written during a flush, so at most two pieces are not on the disk.
//
// A Flusher belongs to one goroutine, which must call Wait before it closes the file or relies on a flush of
// its own. The system may report a failed write to only one flush.
type Flusher struct {
	Sync  func() error // flushes the file; it is called on another goroutine
	Piece int64        // bytes between two flushes; 0 = 2 MiB

	// written counts the bytes since the last flush began.
	written int64
	running chan error // receives the result of that flush; nil after Wait
}

// Wrote records that n bytes were written. After each piece, it waits for the last flush, returns its error, or
// starts the next one.
func (f *Flusher) Wrote(n int64) error {
	if f.written += n; f.written < cmp.Or(f.Piece, piece) {
		return nil
	}
	if err := f.Wait(); err != nil {
		return err
	}
	done := make(chan error, 1)
	f.written = 0
	f.running = done
	go func() { done <- f.Sync() }() // ends before Wait returns
	return nil
}

// Wait waits for the running flush, if there is one, and returns its error. It starts none.
func (f *Flusher) Wait() error {
	done := f.running
	if done == nil {
		return nil
	}
	f.running = nil
	return <-done
}
