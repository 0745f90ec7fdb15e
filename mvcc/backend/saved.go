package backend

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/mvcc/backend/internal/pages"
	"github.com/coordd/coordd/pkg/vfs"
)

// This file stores the saved index. Numbers have 8 bytes, big endian.
//
//	indexMagic
//	the number of leaf sizes, and the sizes (pages.Sizes)
//	the index, in a format of the caller
//	the checksum of all bytes before (indexSum)
const (
	indexMagic     = "coordd index 3\n"
	indexSuffix    = ".index"     // of the name of the data file
	newIndexSuffix = ".index.new" // until the mark is durable

	indexBuffer = 64 << 10
)

// ErrNoIndex is the error of [Backend.ReadIndex] if there is no saved index for the data file.
var ErrNoIndex = errors.New("no saved index")

var errOtherIndex = errors.New("it is incomplete or belongs to another data file, or another program has changed the data file")

// IndexPath returns the name of the saved index of the data file at path.
func IndexPath(path string) string { return path + indexSuffix }

// indexFile is what a backend knows about its saved index.
type indexFile struct {
	opened  uint64                      // the mark when the file was opened
	exists  atomic.Bool                 // there may be files to delete
	current atomic.Bool                 // the next Open can use the saved index, and its leaf sizes
	sizes   atomic.Pointer[pages.Sizes] // at the last survey, or nil
	of      *dataFile                   // the file of the last WriteIndex; belongs to its caller

	defragmented atomic.Bool // since the last survey
}

// Amount is a number of rows with their size in bytes.
type Amount struct {
	Rows, Bytes int64
	Sum         uint64 // follows from their checksums, in any order; it overflows
}

// Add adds a row with its checksum.
func (a *Amount) Add(row []byte, checksum uint32) {
	a.Rows, a.Bytes, a.Sum = a.Rows+1, a.Bytes+int64(len(row)), a.Sum+uint64(numberOf(checksum))
}

// Appended returns the amount of rows that were appended since Open. Its Sum continues across restarts while the
// saved index is valid. So the difference from the Sum at that index confirms the rows after it. Writer only.
func (b *Backend) Appended() Amount { return b.appended }

// indexSum is the checksum of a saved index: two CRC-32 with different polynomials.
type indexSum struct{ high, low uint32 }

func (s *indexSum) Write(p []byte) (int, error) {
	s.high, s.low = crc32.Update(s.high, castagnoli, p), crc32.Update(s.low, crc32.IEEETable, p)
	return len(p), nil
}

// value returns the checksum, which is never 0.
func (s *indexSum) value() uint64 { return max(uint64(s.high)<<32|uint64(s.low), 1) }

// findIndex reports whether there is a saved index, complete or not.
func (b *Backend) findIndex() bool {
	for _, suffix := range []string{indexSuffix, newIndexSuffix} {
		if _, err := os.Lstat(b.path + suffix); err == nil {
			b.index.exists.Store(true)
		}
	}
	return b.index.exists.Load()
}

// openIndex opens a saved index that ends with the checksum mark. size is the number of bytes before
// the checksum.
func openIndex(path string, mark uint64) (f *os.File, size int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, 0, err
	}
	if size = info.Size() - 8; size < 0 || !info.Mode().IsRegular() {
		return nil, 0, errors.New("it is incomplete")
	}
	if f, err = os.Open(path); err != nil {
		return nil, 0, err
	}
	var sum [8]byte
	if _, err = f.ReadAt(sum[:], size); err == nil && (mark == 0 || binary.BigEndian.Uint64(sum[:]) != mark) {
		err = errOtherIndex
	}
	if err != nil {
		_ = f.Close() // only read
		return nil, 0, err
	}
	return f, size, nil
}

// readSizes returns the leaf sizes in the saved index with the checksum mark. It does not verify
// them, since wrong ones do no harm. limit is the number of pages of the data file.
func (b *Backend) readSizes(mark, limit uint64) (pages.Sizes, error) {
	if f, _, err := openIndex(b.path+newIndexSuffix, mark); err == nil { // the process has ended before InstallIndex
		if err := errors.Join(f.Close(), b.InstallIndex()); err != nil {
			return nil, err
		}
	}
	if err := removeFile(b.path + newIndexSuffix); err != nil {
		return nil, err
	}
	f, _, err := openIndex(b.path+indexSuffix, mark)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	r := bufio.NewReaderSize(f, indexBuffer)
	n, err := readIndexHead(r)
	if err != nil {
		return nil, err
	}
	sizes := make(pages.Sizes, min(n, limit))
	if err := binary.Read(r, binary.BigEndian, []uint64(sizes)); err != nil {
		return nil, err
	}
	b.index.current.Store(true)
	return sizes, nil
}

// readIndexHead reads the beginning of a saved index, and returns the number of leaf sizes.
func readIndexHead(r io.Reader) (sizes uint64, err error) {
	var head [len(indexMagic) + 8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, err
	}
	if sizes = binary.BigEndian.Uint64(head[len(indexMagic):]); string(head[:len(indexMagic)]) != indexMagic || sizes > 1<<40 {
		return 0, errors.New("it has an unknown format")
	}
	return sizes, nil
}

// ReadIndex calls decode with the index that was saved for the data file. The file has all rows of
// that index, except those that compactions have removed since.
//
// decode must expect any bytes, and its result is valid only if ReadIndex returns nil. After
// another error than [ErrNoIndex], the reason is logged and the saved index is deleted. Only the
// writer may call ReadIndex, before its first commit.
func (b *Backend) ReadIndex(decode func(r *bufio.Reader) error) error {
	if !b.HasIndex() {
		return ErrNoIndex
	}
	err := readIndex(b.path+indexSuffix, b.index.opened, decode)
	if err != nil {
		b.refuseIndex(err)
		return err
	}
	b.o.Logger.Info("loaded the saved index", zap.String("path", b.path+indexSuffix))
	return nil
}

func readIndex(path string, mark uint64, decode func(r *bufio.Reader) error) error {
	f, size, err := openIndex(path, mark)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	var sum indexSum
	r := bufio.NewReaderSize(io.TeeReader(io.LimitReader(f, size), &sum), indexBuffer)
	n, err := readIndexHead(r)
	if err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, r, int64(8*n)); err != nil {
		return err
	}
	if err := decode(r); err != nil {
		return err
	}
	if _, err := r.ReadByte(); err != io.EOF || sum.value() != mark {
		return errors.New("its checksum is wrong")
	}
	return nil
}

// refuseIndex deletes a saved index that cannot be used.
func (b *Backend) refuseIndex(reason error) {
	b.o.Logger.Info("cannot use the saved index; reading all rows instead",
		zap.String("path", b.path+indexSuffix), zap.NamedError("reason", errors.Join(reason, b.RemoveIndex())))
}

// HasIndex reports whether there is a saved index for the current data file. It is false after a
// defragmentation, since the next Open would read many leaves.
func (b *Backend) HasIndex() bool { return b.index.current.Load() }

// LookForIndex makes [Backend.HasIndex] false if the saved index has been deleted. It may wait for
// the disk. Only the goroutine that saves the index may call it.
func (b *Backend) LookForIndex() {
	if _, err := os.Stat(b.path + indexSuffix); errors.Is(err, os.ErrNotExist) {
		b.index.current.Store(false)
	}
}

// RoomForIndex reports whether the disk has so much free space that a saved index takes nothing
// from the reserve.
func (b *Backend) RoomForIndex() bool { return b.roomForIndex(0) == nil }

// roomForIndex returns an error unless the disk has room for a saved index and for more bytes.
func (b *Backend) roomForIndex(more int64) error {
	return vfs.CheckFree(b.o.FreeSpace, filepath.Dir(b.path), more+pace.Margin(b.inUse.Load()))
}

// WriteIndex writes a new saved index, and returns its checksum. encode writes the index. The caller
// then passes the checksum to [Backend.MarkIndex], waits for a commit, and calls [Backend.InstallIndex].
// Until the commit, the next Open uses the previous index. WriteIndex leaves processor time to others.
// Only one goroutine at a time may save an index. Damage of the data file is a [DamagedError], and sets
// [Backend.Err].
func (b *Backend) WriteIndex(ctx context.Context, encode func(w io.Writer) error) (mark uint64, err error) {
	ctx = b.Background(ctx)
	w := &indexWriter{ctx: ctx, b: b}
	w.flusher.Sync = func() error { return syncFile(w.f, b.o.NoSync) }
	var known pages.Sizes
	if s := b.index.sizes.Load(); s != nil {
		known = *s
	}
	b.index.of = b.db.Load()
	var sizes pages.Sizes
	err = twice(func() (err error) { sizes, err = b.surveyNow(ctx, known); return err })
	if errors.Is(err, errDamaged) {
		return 0, b.Halt(err)
	}
	if err == nil {
		b.index.sizes.Store(&sizes)
		b.index.exists.Store(true)
		w.f, err = os.OpenFile(b.path+newIndexSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	if err == nil {
		mark, err = w.write(sizes, encode)
		err = errors.Join(err, w.flusher.Wait(), w.f.Close())
	}
	if err != nil {
		return 0, fmt.Errorf("cannot save the index of data file %s: %w", b.path, errors.Join(err, removeFile(b.path+newIndexSuffix)))
	}
	return mark, nil
}

// indexWriter writes a saved index with pauses, and stops before the disk gets full.
type indexWriter struct {
	ctx     context.Context
	b       *Backend
	f       *os.File
	sum     indexSum
	flusher pace.Flusher
}

// write writes the whole file, and returns its checksum.
func (w *indexWriter) write(sizes pages.Sizes, encode func(w io.Writer) error) (uint64, error) {
	buffered := bufio.NewWriterSize(w, indexBuffer)
	// Flush returns the first error of these writes.
	_, _ = buffered.Write(binary.BigEndian.AppendUint64([]byte(indexMagic), uint64(len(sizes))))
	for _, n := range sizes {
		_, _ = buffered.Write(binary.BigEndian.AppendUint64(buffered.AvailableBuffer(), n))
	}
	if err := encode(buffered); err != nil {
		return 0, err
	}
	if err := buffered.Flush(); err != nil {
		return 0, err
	}
	mark := w.sum.value()
	if _, err := w.f.Write(binary.BigEndian.AppendUint64(nil, mark)); err != nil {
		return 0, err
	}
	return mark, errors.Join(w.flusher.Wait(), w.flusher.Sync())
}

func (w *indexWriter) Write(p []byte) (int, error) {
	if err := pace.Yield(w.ctx); err != nil {
		return 0, err
	}
	if err := w.b.roomForIndex(int64(len(p))); err != nil {
		return 0, err
	}
	n, err := io.MultiWriter(w.f, &w.sum).Write(p)
	if err == nil {
		err = w.flusher.Wrote(int64(n))
	}
	return n, err
}

// MarkIndex makes the next commit store the checksum of a saved index in the data file. All rows
// of that index must have been appended, and all earlier rows that it lacks must have been deleted.
// Writer only.
func (b *Backend) MarkIndex(mark uint64) { b.active.mark = mark }

// InstallIndex replaces the previous saved index by the new one. The rename need not be durable,
// since Open looks at both names.
func (b *Backend) InstallIndex() error {
	if err := os.Rename(b.path+newIndexSuffix, b.path+indexSuffix); err != nil {
		b.index.current.Store(false) // the mark names the new one
		return fmt.Errorf("cannot save the index of data file %s: %w", b.path, err)
	}
	b.index.current.Store(b.index.of == b.db.Load())
	return nil
}

// RemoveIndex deletes the saved index, if there is one. Any goroutine.
func (b *Backend) RemoveIndex() error {
	b.index.current.Store(false)
	if !b.index.exists.Swap(false) {
		return nil
	}
	return errors.Join(removeFile(b.path+indexSuffix), removeFile(b.path+newIndexSuffix))
}

// removeFile deletes a file if it exists.
func removeFile(path string) error {
	if err := os.Remove(path); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
