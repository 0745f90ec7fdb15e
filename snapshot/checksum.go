package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/coordd/coordd/mvcc/backend"
)

// ErrNoChecksum is wrapped by the error for a file without a checksum. The data file of a member has
// none.
var ErrNoChecksum = errors.New("the file has no checksum")

// sector divides the size of every data file.
const sector = 512

// WriteSum writes data to w, followed by the SHA-256 of all that was written.
func WriteSum(w io.Writer, data io.WriterTo) error {
	sum := sha256.New()
	if _, err := data.WriteTo(io.MultiWriter(w, sum)); err != nil {
		return err
	}
	_, err := w.Write(sum.Sum(nil))
	return err
}

// Progress is called with the number of bytes that were read so far, and with the size of the file.
type Progress func(done, size int64)

// Verify reads the file at path and compares its checksum with its data. progress may be nil.
func Verify(path string, progress Progress) error {
	return VerifyContext(context.Background(), path, progress)
}

// VerifyContext is like [Verify], but fails when ctx ends.
func VerifyContext(ctx context.Context, path string, progress Progress) error {
	_, err := copyData(discard{ctx}, path, true, progress)
	return err
}

// discard is like io.Discard, but fails when ctx has ended.
type discard struct{ ctx context.Context }

func (d discard) Write(p []byte) (int, error) { return len(p), d.ctx.Err() }

// source is an open snapshot or data file.
type source struct {
	*os.File
	size int64  // of the data
	sum  []byte // the checksum after the data, nil if there is none
}

// openSource opens the file at path and reads its checksum.
func openSource(path string) (*source, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot open the snapshot: %w", err)
	}
	s := &source{File: f}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		_ = f.Close() // only read
		return nil, fmt.Errorf("%s is not a regular file: name the file of a snapshot", path)
	}
	if err == nil {
		if s.size = info.Size(); s.size%sector == sha256.Size {
			s.size -= sha256.Size
			s.sum = make([]byte, sha256.Size)
			_, err = f.ReadAt(s.sum, s.size)
		}
	}
	if err != nil {
		_ = f.Close() // only read
		return nil, fmt.Errorf("cannot read the snapshot: %w", err)
	}
	return s, nil
}

// copyData copies the data of the file at path to w, and returns its SHA-256. If needSum is set, that
// must be the checksum in the file. The error wraps ErrNoChecksum if there is none.
func copyData(w io.Writer, path string, needSum bool, progress Progress) ([]byte, error) {
	f, err := openSource(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	if needSum && f.sum == nil {
		return nil, withoutSum(path, f.size)
	}
	hash := sha256.New()
	from := &counter{r: io.LimitReader(f, f.size), size: f.size, report: progress}
	n, err := io.CopyBuffer(io.MultiWriter(w, hash), from, make([]byte, 1<<20))
	if err == nil && n != f.size {
		err = errors.New("it became shorter meanwhile")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot copy the snapshot %s: %w", path, err)
	}
	sum := hash.Sum(nil)
	if needSum && !bytes.Equal(sum, f.sum) {
		return nil, fmt.Errorf("snapshot %s %w: expected sha256 %x, got %x; use another one", path, ErrDamaged, f.sum, sum)
	}
	return sum, nil
}

// withoutSum returns the error for a file without a checksum. It wraps ErrNoChecksum only if the data is complete.
func withoutSum(path string, size int64) error {
	b, err := backend.Open(path, backend.Options{ReadOnly: true})
	switch {
	case err != nil:
		return useAnother(err)
	case size%sector != 0:
		err = fmt.Errorf("snapshot %s is incomplete: a part of its checksum is missing; use another one", path)
	default:
		err = fmt.Errorf("%s: %w: it is the data file of a member, or a snapshot whose end is missing", path, ErrNoChecksum)
	}
	return errors.Join(err, b.Close())
}

// sumOf returns the checksum in the file at path, or else computes it.
func sumOf(path string, progress Progress) ([]byte, error) {
	f, err := openSource(path)
	if err != nil {
		return nil, err
	}
	_ = f.Close() // only read
	if f.sum != nil {
		return f.sum, nil
	}
	return copyData(io.Discard, path, false, progress)
}

// counter reports the progress of a reader.
type counter struct {
	r          io.Reader
	done, size int64
	report     Progress
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.done += int64(n)
	if c.report != nil {
		c.report(c.done, c.size)
	}
	return n, err
}
