package backend

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/vfs"
)

// freelistFrom is the size of a file from which on a sweep writes the freelist for bbolt. bbolt
// finds the free pages of a smaller file faster than that list is written.
const freelistFrom = 8 << 20

// opening is the result of the sweep of a file that bbolt is going to open.
type opening struct {
	swept  bool // all rows were visited
	summed bool // sum is that of the contents
	sum    contentSum
	sizes  *leafSizes // for the first saved index; nil if none will be saved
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
	if o.ReadOnly && o.TablesOnly {
		s := newSweep(context.Background(), checker{from: f, size: uint64(size)}, o.Sweep)
		return opening{}, guard(s.file)
	}
	c, release, err := fileChecker(f, size)
	if err != nil {
		return opening{}, err
	}
	defer release()
	s := newSweep(context.Background(), c, o.Sweep)
	if found, err = s.open(o); err != nil {
		return opening{}, err
	}
	return found, guard(func() error {
		if o.ReadOnly || size < freelistFrom || native.Uint64(s.record[32:]) != noFreelist {
			return nil
		}
		err := vfs.CheckFree(o.FreeSpace, filepath.Dir(f.Name()), vfs.Reserve(size))
		if err == nil {
			err = s.putFreelist(f, o.NoSync)
		}
		if errors.Is(err, errSync) {
			return err
		}
		if err != nil {
			o.Logger.Info("cannot write the list of free pages; reading all leaves again", zap.Error(err))
		}
		return nil
	})
}

// open runs the sweep of sweepFile. It reads the values of rows only if their checksum is needed.
func (s *sweep) open(o Options) (found opening, err error) {
	meta := map[string][]byte{}
	s.values = true // of small buckets, and of rows that are inline
	s.each = func(b Bucket, key, value []byte) error {
		switch {
		case b == BucketMeta:
			meta[string(key)] = bytes.Clone(value)
		case s.values:
			found.sum.add(b, key, value)
		}
		if b == BucketKey && o.OnRow != nil {
			o.OnRow(key, value)
		}
		return nil
	}
	if err := s.walk(); err != nil {
		return opening{}, err
	}
	_, valid := sumIn(func(key string) []byte { return meta[key] })
	valid = valid && (o.Adopt || !isForeign(meta[metaWindow], o.Member)) // see forgetSum
	s.values = o.ReadValues || !o.ReadOnly && !valid
	found.swept, found.summed = true, s.values
	var sizes leafSizes
	if o.CheckRow != nil && !o.ReadOnly {
		found.sizes = &sizes
		s.onLeaf = func(id uint64, pages uint32, low, high []byte) {
			if pages > 1 {
				sizes = append(sizes, leafNumber(id, pages, low, high))
			}
		}
	}
	err = s.readLeaves()
	slices.Sort(sizes)
	return found, err
}
