package backend

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/pages"
)

// faultyFile is a data file whose bits a test flips.
type faultyFile struct {
	b    *Backend
	f    *os.File
	good []byte // its intact image
	// places has the offsets of bytes that matter, by their names.
	places map[string]int
}

// newFaultyFile returns a file with about size bytes of rows, and one more row of large bytes.
func newFaultyFile(t *testing.T, size, large int) *faultyFile {
	b := open(t, newPath(t), Options{NoSync: true, Member: 1})
	texts := map[string]string{"bucket": BucketQuotas.String(), "position": MetaConsistentIndex + "\x00"}
	rows := size / 1000
	for i := range rows {
		row := fmt.Appendf(nil, "%-1000s", fmt.Sprintf("<row %d>", i))
		b.AppendRow(rev(int64(i+2)), false, row)
		if i%(rows/3) == 0 || i == rows-1 {
			texts[fmt.Sprint("row ", i)] = fmt.Sprintf("<row %d>", i)
		}
	}
	b.AppendRow(rev(int64(rows+2)), false, slices.Concat([]byte("<begin>"), make([]byte, large), []byte("<end>")))
	texts["begin of the large row"] = "<begin>"
	texts["end of the large row"] = "<end>"
	for i := range 300 {
		b.Put(BucketLease, fmt.Appendf(nil, "%08d", i), fmt.Appendf(nil, "<lease %d>", i))
	}
	texts["table"] = "<lease 150>"
	must.OK(t, advance(b))

	file := &faultyFile{
		b:      b,
		f:      must.Get(os.OpenFile(b.Path(), os.O_RDWR, 0))(t),
		good:   imageOf(t, b),
		places: map[string]int{},
	}
	t.Cleanup(func() { must.OK(t, file.f.Close()) })
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error {
		root := int(tx.Cursor().Bucket().Root()) * newPageSize
		for name, text := range texts {
			from := 0
			if name == "bucket" { // a free page has an earlier root
				from = root
			}
			file.places[name] = from + bytes.Index(file.good[from:], []byte(text)) + len(text) - 1
		}
		branch := int(tx.Bucket([]byte(BucketKey.String())).Root()) * newPageSize
		second := branch + pageHeader + 16
		file.places["header of a branch"] = branch
		file.places["key of a branch"] = second + int(native.Uint32(file.good[second:])) + 16
		return nil
	}))
	return file
}

// flip inverts a bit of the byte at an offset. The second call repairs the file.
func (f *faultyFile) flip(t *testing.T, at int) {
	var one [1]byte
	must.Get(f.f.ReadAt(one[:], int64(at)))(t)
	one[0] ^= 1
	must.Get(f.f.WriteAt(one[:], int64(at)))(t)
}

// tickingWriter compares what it gets with want, and calls tick after each write.
type tickingWriter struct {
	want    []byte
	differs bool
	tick    func()
}

func (w *tickingWriter) Write(p []byte) (int, error) {
	w.differs = w.differs || !bytes.HasPrefix(w.want, p)
	w.want = w.want[min(len(p), len(w.want)):]
	w.tick()
	return len(p), nil
}

// stream writes a verified image, and flips the bit at an offset at each of the moments. The moments are: after the
// image was taken, after each write, at the end of the sweep, and at the verdict. stream returns their number.
func (f *faultyFile) stream(t *testing.T, at int, moments ...int) (count int, err error) {
	t.Helper()
	flipped := false
	out := &tickingWriter{want: f.good}
	out.tick = func() {
		if slices.Contains(moments, count) {
			f.flip(t, at)
			flipped = !flipped
		}
		count++
	}
	s := must.Get(f.b.Snapshot())(t)
	out.tick()
	atEnd := func(done, size int64) {
		if done == size {
			out.tick()
		}
	}
	s.VerifyOnWrite(t.Context(), Sweep{Progress: atEnd}, func(damage error) error {
		out.tick()
		return damage
	})
	_, err = s.WriteTo(out)
	must.OK(t, s.Close())
	switch {
	case err == nil && (out.differs || len(out.want) > 0):
		t.Errorf("flips at the moments %v: a changed image was written without an error", moments)
	case err != nil && len(out.want) == 0:
		t.Errorf("flips at the moments %v: the whole image was written before the error %v", moments, err)
	case err != nil && len(moments) == 1 && !errors.Is(err, ErrChanged):
		t.Errorf("flip at moment %v: the error is not about damage: %v", moments, err)
	}
	if flipped {
		f.flip(t, at)
	}
	return count, err
}

// Whenever and wherever a bit flips, and also if it flips back, an image that is written whole is the intact one.
func TestFlipsWhileImageIsWritten(t *testing.T) {
	testenv.SkipLong(t)
	for name, c := range map[string]struct {
		size, large int
		stride      int    // between two moments that are tried
		only        string // a part of the names of the places
	}{
		"one piece":             {100 << 10, 10_000, 1, ""},
		"several pieces":        {2 << 20, pages.PieceSize / 2, 1, ""},
		"leaf beyond the limit": {100 << 10, 17 * pages.PieceSize, 6, "large"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.large > pages.PieceSize {
				testenv.SkipLong(t)
			}
			f := newFaultyFile(t, c.size, c.large)
			count := must.Get(f.stream(t, 0))(t)
			for _, place := range slices.Sorted(maps.Keys(f.places)) {
				if !strings.Contains(place, c.only) {
					continue
				}
				t.Run(place, func(t *testing.T) {
					at := f.places[place]
					if _, err := f.stream(t, at, 0); err == nil {
						t.Error("a flip before the first read was not found")
					}
					for from := 0; from < count; from += c.stride {
						_, _ = f.stream(t, at, from) // it judges the error
						for until := from + 1; until < count; until += 2 * c.stride {
							_, _ = f.stream(t, at, from, until)
						}
					}
				})
			}
			must.Get(f.stream(t, 0))(t)
		})
	}
}

// A verification does not vouch for a later read.
func TestFlipBetweenVerificationAndWrite(t *testing.T) {
	f := newFaultyFile(t, 100<<10, 10_000)
	for place, at := range f.places {
		s := must.Get(f.b.Snapshot())(t)
		must.OK(t, s.Verify(t.Context(), Sweep{}))
		f.flip(t, at)
		if n, err := s.WriteTo(io.Discard); !errors.Is(err, ErrChanged) || n == s.Size() {
			t.Errorf("%s: %d bytes were written: %v", place, n, err)
		}
		f.flip(t, at)
		must.OK(t, s.Close())
	}
}

// A file that is only read has passed its check when it was opened. A later flip is damage all the same, even in the
// position, without which the checksum would look outdated.
func TestFlipInReadOnlyFile(t *testing.T) {
	f := newFaultyFile(t, 100<<10, 10_000)
	position := binary.BigEndian.AppendUint64([]byte(MetaConsistentIndex), f.b.Position().Index)
	must.OK(t, f.b.Close())
	for _, at := range []int{f.places["row 0"], bytes.Index(f.good, position) + len(position) - 1} {
		b := open(t, f.f.Name(), Options{ReadOnly: true, ReadValues: true})
		f.flip(t, at)
		s, err := b.Snapshot()
		if err == nil {
			s.VerifyOnWrite(t.Context(), Sweep{}, func(damage error) error { return damage })
			_, err = s.WriteTo(io.Discard)
			must.OK(t, s.Close())
		}
		if !errors.Is(err, ErrChanged) {
			t.Errorf("flip at %d: %v", at, err)
		}
		_ = b.Close()
		f.flip(t, at)
	}
}

// bbolt trusts the freelist of an image, and would overwrite a page in use.
func TestFlipInFreelistOfImage(t *testing.T) {
	f := newFaultyFile(t, 100<<10, 10_000)
	f.b.db.Load().NoFreelistSync = false
	must.OK(t, advance(f.b))
	f.good = imageOf(t, f.b)
	must.Get(f.stream(t, 0))(t)
	freelist := int(native.Uint64(f.good[pageHeader+32:])) * newPageSize
	if _, err := f.stream(t, freelist+pageHeader+4, 0); err == nil {
		t.Error("the image was written")
	}
}

// A defragmentation writes the bytes that it has summed.
func TestFlipsWithinStepOfDefragmentation(t *testing.T) {
	f := newFaultyFile(t, 100<<10, 10_000)
	want := must.Get(walked(f.good))(t)
	for place, at := range f.places {
		c := must.Get(f.b.defrag.newCopy())(t)
		db, from, err := f.b.beginRead()
		must.OK(t, err)
		// A step asks for room after it has read, and before it commits.
		flipped := false
		c.room = func(int64) error {
			f.flip(t, at)
			flipped = !flipped
			return nil
		}
		must.Get(c.step(from, len(f.good)))(t)
		last, err := c.seal(db, from, f.b.sums)
		if !flipped {
			t.Fatal("no bit was flipped")
		}
		f.flip(t, at)
		db.end(from)
		must.OK(t, c.to.Close())
		got := must.Get(walked(must.Get(os.ReadFile(f.b.Path() + copySuffix))(t)))(t)
		if err == nil && (got != want || last.meta != db.last.Load().meta) {
			t.Errorf("%s: the copy has the change, and would replace the file", place)
		} else if err != nil && !isDamage(err) {
			t.Errorf("%s: %v", place, err)
		}
	}
}
