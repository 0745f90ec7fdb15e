package backend

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/vfs"
)

// opening is the result of the sweep of a file that bbolt is going to open.
type opening struct {
	swept  bool // all rows were visited
	summed bool // sums.all is that of the contents
	sums   sums
	meta   metaValues
	// sizes are the leaf sizes for the first saved index, or nil if none will be saved.
	sizes *pages.Sizes
	// wrongStart is damage of a branch that does not hinder reading. With it, only a read-only file opens.
	wrongStart error

	// checkTables sets these fields.
	seal     seal // zero unless sealed is set
	sealed   bool
	written  contentSum // the sum in the file, if hasSum is set
	hasSum   bool
	mismatch error // the rows are not what was written, but the rest is

	unknownBucket bool // a bucket with keys has a name that this release does not know
}

// unknownLayout is a failed checksum of a file with parts that this release does not know. A newer format may have
// added them, so package apply reads the format level before it takes this error for damage.
type unknownLayout struct{ error }

// UnknownLayout lets package apply recognize the error.
func (unknownLayout) UnknownLayout() {}

func (e unknownLayout) Unwrap() error { return e.error }

// qualify returns the error of a checksum, which may be nil, as an unknownLayout if that applies.
func (found *opening) qualify(err error) error {
	if sum := found.meta[metaSum]; err != nil && (found.unknownBucket || sum != nil && len(sum) != sumLen) {
		return unknownLayout{err}
	}
	return err
}

// addEntry adds a key of a small bucket. It never fails.
func (found *opening) addEntry(bucket, key, value []byte) error {
	if string(bucket) == BucketMeta.String() {
		found.meta[string(key)] = bytes.Clone(value)
	}
	found.unknownBucket = found.unknownBucket || !slices.Contains(bucketNames[:], string(bucket))
	return found.sums.addEntry(bucket, key, value)
}

// checkTables reads the checksums of a file whose small buckets have been visited, and compares these with their seal.
//
// A file without a valid sum is trusted once, since another program has written it. But only its member writes a file
// that has the member's window. Release 0.5 removed the sum from a file that it had received.
func (found *opening) checkTables(o Options, file *pages.File) (err error) {
	found.written, found.hasSum = sumIn(found.meta.get)
	if o.Adopt { // the caller has verified the file
		return nil
	}
	window := found.meta[metaWindow]
	own := len(window) == windowLen && binary.BigEndian.Uint64(window[1:]) == o.Member
	switch {
	case o.Member == 0 || found.hasSum:
	case own, found.meta[metaSum] != nil:
		return fmt.Errorf("%w: %w: its position is not that of its checksum", errDamaged, ErrChanged)
	case len(found.meta) == 0 && !file.New():
		return fmt.Errorf("%w: it has no bucket %s", errDamaged, BucketMeta)
	}
	if found.seal, found.sealed, err = readSeal(found.meta, found.sums.tables); o.Member == 0 || o.ReadOnly {
		return nil // a tool verifies the file itself, and may have to rescue it
	}
	return err
}

// checkRows compares the contents of a member's file with its sum, after all rows have been read.
func (found *opening) checkRows(o Options) error {
	if o.Member == 0 || o.ReadOnly || o.Adopt || !found.hasSum {
		return nil
	}
	found.mismatch = found.sums.all.compare(found.written)
	if found.mismatch != nil && !found.sealed { // so the list of members may be wrong, too
		return fmt.Errorf("%w: %w", errDamaged, found.mismatch)
	}
	return nil
}

// Swept reports whether Open has called [Options].OnRow for all rows. With [Options].TablesOnly, the file counts as
// having none.
func (b *Backend) Swept() bool { return b.opened.swept }

// Summed reports whether Open has taken the checksum of the file from its contents, because another program has
// written it. Then nothing proves that the contents were right at that time.
func (b *Backend) Summed() bool { return !b.o.ReadOnly && !b.opened.hasSum }

// sweepFile checks the file f, which is size bytes long, before bbolt opens it with the options o.
// An empty file is good. Damage is errDamaged with what was found.
func sweepFile(f *os.File, size int64, o Options) (found opening, err error) {
	if size == 0 {
		return opening{swept: true, summed: true}, nil
	}
	tablesOnly := o.ReadOnly && o.TablesOnly
	var file pages.File
	var unmap func()
	if !tablesOnly {
		if file, unmap, err = pages.Map(f, size); err == nil {
			defer unmap()
		}
	}
	if tablesOnly || errors.Is(err, errors.ErrUnsupported) {
		file, err = pages.Open(f, size, nil)
	}
	if err != nil {
		return opening{}, err
	}
	s := pages.NewSweep(context.Background(), file, pages.Hooks(o.Sweep))
	var wrongStart error
	if o.ReadOnly {
		s.OnWrongStart = func(damage error) { wrongStart = damage }
	}
	if tablesOnly {
		found.swept = true
		err = s.Check()
	} else {
		found, err = sweepAtOpen(s, o)
	}
	if found.wrongStart = wrongStart; err != nil || o.ReadOnly || size < o.Limits.FreelistFrom || s.HasFreelist() {
		return found, err
	}
	if err = vfs.CheckFree(o.FreeSpace, filepath.Dir(f.Name()), vfs.Reserve(size)); err == nil {
		err = s.WriteFreelist(f, func() error { return syncFile(f, o.NoSync) })
	}
	if err != nil && !errors.Is(err, errSync) && !errors.Is(err, errDamaged) {
		o.Logger.Info("cannot write the list of free pages; reading all leaves again", zap.Error(err))
		return found, nil
	}
	return found, err
}

// sweepAtOpen runs the sweep of sweepFile. It reads the values of rows only if their checksums are needed.
func sweepAtOpen(s *pages.Sweep, o Options) (found opening, err error) {
	found.meta = metaValues{}
	s.Entry = found.addEntry
	s.Values = o.ReadValues || o.OnRow != nil || !o.ReadOnly
	s.Row = func(key, row []byte) error {
		if s.Values {
			found.sums.add(BucketKey, key, row)
		}
		if o.OnRow != nil {
			o.OnRow(key, row)
		}
		return nil
	}
	if err := s.ListLeaves(); err != nil {
		return opening{}, err
	}
	if err := found.checkTables(o, &s.File); err != nil {
		return opening{}, found.qualify(err)
	}
	if o.CheckRow != nil && !o.ReadOnly {
		s.Sizes = new(pages.Sizes)
	}
	found.swept = true
	found.summed = s.Values
	found.sizes = s.Sizes
	if err := s.ReadLeaves(); err != nil {
		return opening{}, err
	}
	err = found.qualify(found.checkRows(o))
	return found, err
}
