package revert

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// spoolMemory is the number of bytes that a spool keeps in memory.
const spoolMemory = 16 << 20

// spool stores bytes that are written, and then read once. Beyond spoolMemory, it uses a temporary
// file that only the user can read.
type spool struct {
	tail bytes.Buffer // the bytes after those in file
	file *os.File
	size int64 // of file
}

// Write appends b.
func (s *spool) Write(b []byte) (n int, err error) {
	if s.tail.Len()+len(b) > spoolMemory {
		if err := s.spill(); err != nil {
			return 0, fmt.Errorf("cannot store the old values: %w; set TMPDIR to a directory with enough space", err)
		}
	}
	return s.tail.Write(b)
}

// spill moves the tail to the file.
func (s *spool) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "coordd-revert-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // a killed process leaves nothing; on Windows, close removes it
	}
	n, err := s.tail.WriteTo(s.file)
	s.size += n
	return err
}

// reader returns a reader of all that was written.
func (s *spool) reader() io.Reader {
	if s.file == nil {
		return &s.tail
	}
	return io.MultiReader(io.NewSectionReader(s.file, 0, s.size), &s.tail)
}

// close removes the file.
func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // the data are not needed any more
		_ = os.Remove(s.file.Name())
	}
}
