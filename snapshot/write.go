package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/pkg/userfile"
	"github.com/coordd/coordd/pkg/vfs"
)

// Write creates or replaces the file at path with what fill writes. The file appears when it is
// complete and durable. After an error, an existing file is as before. Each call has a temporary
// file of its own, so several may run at the same time. The last one to finish decides the contents.
//
// If path is a pipe, a device or the like, Write writes to it and does not replace it.
func Write(path string, fill func(w io.Writer) error) error {
	return WriteChecked(path, fill, func(string) error { return nil })
}

// WriteChecked is like [Write], but calls check with the complete temporary file. After an error of check, an
// existing file is as before. Pipes and devices are not checked.
func WriteChecked(path string, fill func(w io.Writer) error, check func(temp string) error) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return writeInto(path, fill)
	}
	path = userfile.FollowLinks(path) // replace the file, not the link
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.part")
	if err != nil {
		if e, ok := errors.AsType[*os.PathError](err); ok {
			e.Path = path // without the random part of the name
		}
		return fmt.Errorf("cannot create the file: %w", err)
	}
	w := &steady{
		to:      f,
		flusher: pace.Flusher{Sync: f.Sync, Piece: syncBytes},
	}
	return vfs.WriteAtomically(path, f, func() error { return cmp.Or(fill(w), w.flusher.Wait()) }, check)
}

// syncBytes is the number of bytes between two flushes. Each flush has a fixed cost, which smaller pieces would
// make the limit of a backup.
const syncBytes = 8 << 20

// steady writes to a file, and flushes it in pieces meanwhile. Otherwise the system would write much at once, and
// delay the fsyncs of a member on the same disk.
type steady struct {
	to      *os.File
	flusher pace.Flusher
}

func (s *steady) Write(p []byte) (int, error) {
	n, err := s.to.Write(p)
	if err == nil {
		err = s.flusher.Wrote(int64(n))
	}
	return n, err
}

// writeInto writes to an existing file that is not regular.
func writeInto(path string, fill func(w io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("cannot open the file: %w", err)
	}
	return errors.Join(fill(f), f.Close())
}
