package backend

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/coordd/coordd/mvcc/backend/internal/pages"
	"github.com/coordd/coordd/pkg/vfs"
)

// opening is the result of the sweep of a file that bbolt is going to open.
type opening struct {
	swept  bool // all rows were visited
	summed bool // sum is that of the contents
	sum    contentSum
	sizes  *pages.Sizes // for the first saved index; nil if none will be saved
}

// Swept reports whether Open has called [Options].OnRow for all rows.
func (b *Backend) Swept() bool { return b.opened.swept }

// Summed reports whether Open has read all contents, and has taken the checksum of the file from them. That is so for
// the file of another member or program. A verification right after that would only compare the contents
// with themselves.
func (b *Backend) Summed() bool { return b.opened.summed && !b.o.ReadValues }

// sweepFile checks the file f, which is size bytes long, before bbolt opens it with the options o.
// An empty file is good. Damage is errDamaged with what was found.
func sweepFile(f *os.File, size int64, o Options) (found opening, err error) {
	if size == 0 {
		return opening{swept: true}, nil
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
	if tablesOnly {
		return opening{}, s.Check()
	}
	if found, err = sweepAtOpen(s, o); err != nil || o.ReadOnly || size < o.Limits.FreelistFrom || s.HasFreelist() {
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

// metaValues is a copy of BucketMeta.
type metaValues map[string][]byte

func (m metaValues) get(key string) []byte { return m[key] }

// addEntry copies a key if it belongs to BucketMeta. It never fails.
func (m metaValues) addEntry(bucket, key, value []byte) error {
	if string(bucket) == BucketMeta.String() {
		m[string(key)] = bytes.Clone(value)
	}
	return nil
}

// sweepAtOpen runs the sweep of sweepFile. It reads the values of rows only if their checksum is needed.
func sweepAtOpen(s *pages.Sweep, o Options) (found opening, err error) {
	meta := metaValues{}
	s.Entry = func(bucket, key, value []byte) error {
		return errors.Join(meta.addEntry(bucket, key, value), found.sum.addEntry(bucket, key, value))
	}
	s.Values = true // of rows that are inline
	s.Row = func(key, row []byte) error {
		if s.Values {
			found.sum.add(BucketKey, key, row)
		}
		if o.OnRow != nil {
			o.OnRow(key, row)
		}
		return nil
	}
	if err := s.ListLeaves(); err != nil {
		return opening{}, err
	}
	_, valid := sumIn(meta.get)
	valid = valid && (o.Adopt || !isForeign(meta[metaWindow], o.Member)) // see forgetSum
	s.Values = o.ReadValues || !o.ReadOnly && !valid
	if o.CheckRow != nil && !o.ReadOnly {
		s.Sizes = new(pages.Sizes)
	}
	found.swept, found.summed, found.sizes = true, s.Values, s.Sizes
	err = s.ReadLeaves()
	return found, err
}
