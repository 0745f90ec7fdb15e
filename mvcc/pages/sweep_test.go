package pages

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// sweepWays are the ways in which a sweep reads a file.
var sweepWays = map[string]func(s *Sweep){
	"blocks": func(s *Sweep) { s.piece = s.End * s.pageSize },
	"pieces": func(s *Sweep) { s.piece = 20 << 10 },
	"copy": func(s *Sweep) {
		s.piece, s.hooks.To, s.copyCheck = 12<<10, io.Discard, &copyCheck{pages: newSet(s.End)}
	},
	"not mapped": func(s *Sweep) { s.piece, s.data = 20<<10, nil },
}

// compareWithModel fails unless each way finds the damage that the model finds, or the same contents. A sweep
// also refuses leaves at different depths, which bbolt never writes. It returns the error of the model.
func compareWithModel(t testing.TB, data []byte) error {
	t.Helper()
	sum, used, damage := walked(data)
	for name, way := range sweepWays {
		f, err := fileOf(data)
		if err != nil {
			break
		} // the model has failed in the same way
		s := NewSweep(context.Background(), f, Hooks{})
		way(s)
		s.Values = true
		found, err := summed(&s.Walk, s.Run)
		text := fmt.Sprint(err)
		switch uneven := strings.HasSuffix(text, "is not a leaf") || strings.HasSuffix(text, "is not a branch"); {
		case err != nil && !errors.Is(err, ErrDamaged), strings.Contains(text, "runtime error"):
			t.Fatalf("%s: %v", name, err)
		case damage != nil && err == nil, damage == nil && err != nil && !uneven:
			t.Fatalf("%s: the sweep finds %v, the model %v", name, err, damage)
		case err == nil && (found != sum || !slices.Equal(s.used, used)):
			t.Fatalf("%s: the checksum is %x instead of %x, or other pages are in use", name, found, sum)
		}
	}
	return damage
}

// harm damages one page of data, as a disk might.
func harm(rng *rand.Rand, data []byte) (at int, page []byte) {
	size := os.Getpagesize()
	pick := func() int { return size * (2 + rng.IntN(len(data)/size-2)) }
	at = pick()
	for try := 0; try < 20 && native.Uint16(data[at+8:]) != kindBranch; try++ { // there are few of them
		at = pick()
	}
	page = bytes.Clone(data[at:][:size])
	switch rng.IntN(6) {
	case 0:
		page[rng.IntN(pageHeader)] ^= 1 << rng.IntN(8)
	case 1:
		page[rng.IntN(100)] ^= 1 << rng.IntN(8)
	case 2:
		page[rng.IntN(size)] ^= 1 << rng.IntN(8)
	case 3:
		clear(page)
	case 4:
		copy(page, data[pick():])
	case 5: // a lost write has left what an earlier commit had there
		copy(page[8:], data[pick()+8:])
	}
	return at, page
}

func TestSweepAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	rng := newRand(t)
	b, _ := scattered(t, rng, 600<<10, mixed(rng))
	good := imageOf(t, b)
	must.OK(t, compareWithModel(t, good))
	refused := 0
	for range testenv.SeedsUntil(t, 500, "50 damaged files", func() bool { return refused >= 50 }) {
		data := bytes.Clone(good)
		at, page := harm(rng, data)
		if copy(data[at:], page); compareWithModel(t, data) != nil {
			refused++
		}
	}
}

func FuzzSweep(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, data []byte) { _ = compareWithModel(t, data) })
}

// recorded is a file that records its reads.
type recorded struct {
	io.ReaderAt
	reads, back  int
	end, largest int64
}

func (r *recorded) ReadAt(p []byte, at int64) (int, error) {
	if r.reads++; at < r.end {
		r.back++
	}
	r.end, r.largest = at+int64(len(p)), max(r.largest, int64(len(p)))
	return r.ReaderAt.ReadAt(p, at)
}

// A sweep reads forwards and in large pieces, with memory that does not depend on the file. One leaf is
// larger than a piece may be.
func TestSweepReadsPieces(t *testing.T) {
	testenv.SkipLong(t)
	rng := newRand(t)
	b, _ := scattered(t, rng, 12<<20, mixed(rng))
	change(t, b, RowBucket, func(b *bbolt.Bucket) { must.OK(t, b.Put(rowKey(1<<30), make([]byte, maxPiece+1))) })
	tx, from := begin(t, b)
	var before, after runtime.MemStats
	file := &recorded{ReaderAt: from}
	runtime.ReadMemStats(&before)
	must.OK(t, NewSweep(t.Context(), OfTx(tx, file), Hooks{To: io.Discard}).Run())
	runtime.ReadMemStats(&after)
	if file.back > 0 || file.end != tx.Size() || file.reads > 2*int(tx.Size()/PieceSize+1) || file.largest > PieceSize {
		t.Errorf("%d bytes were read in this way: %+v", tx.Size(), file)
	}
	if used := after.TotalAlloc - before.TotalAlloc; used > 5*piecesAhead*PieceSize {
		t.Errorf("%d bytes were allocated for a file of %d", used, tx.Size())
	}
}

// faulty is a file with pages that cannot be read.
type faulty struct {
	io.ReaderAt
	bad func(page uint64) bool
}

var errFaulty = errors.New("input/output error")

func (f *faulty) ReadAt(p []byte, at int64) (int, error) {
	size := int64(os.Getpagesize())
	for page := at / size; page*size < at+int64(len(p)); page++ {
		if f.bad(uint64(page)) {
			return 0, errFaulty
		}
	}
	return f.ReaderAt.ReadAt(p, at)
}

// A page that cannot be read is damage only if it is in use. A copy fails in both cases.
func TestSweepOfUnreadablePages(t *testing.T) {
	rng := newRand(t)
	b, ids := scattered(t, rng, 600<<10, mixed(rng))
	remove(t, b, ids[len(ids)/3:len(ids)/2])
	data := imageOf(t, b)
	sum, used, err := walked(data)
	must.OK(t, err)
	for name, way := range sweepWays {
		file := &faulty{ReaderAt: bytes.NewReader(data), bad: func(id uint64) bool { return id >= 2 && !used.has(id) }}
		s := NewSweep(t.Context(), must.Value(Open(file, int64(len(data)), data)), Hooks{})
		way(s)
		s.Values = true
		found, err := summed(&s.Walk, s.Run)
		if s.hooks.To == nil && (err != nil || found != sum) {
			t.Errorf("%s, free pages: checksum %x instead of %x: %v", name, found, sum, err)
		}
		if s.hooks.To != nil && (!errors.Is(err, errFaulty) || errors.Is(err, ErrDamaged)) {
			t.Errorf("%s, free pages: %v", name, err)
		}
	}
	for _, to := range []io.Writer{nil, io.Discard} {
		file := &faulty{ReaderAt: bytes.NewReader(data), bad: func(uint64) bool { return false }}
		s := NewSweep(t.Context(), must.Value(Open(file, int64(len(data)), nil)), Hooks{To: to})
		must.OK(t, s.ListLeaves())
		leaf := s.leaves.Next(s.End/2, s.End)
		s.piece, file.bad = 20<<10, func(id uint64) bool { return id == leaf }
		if err := s.ReadLeaves(); !errors.Is(err, ErrDamaged) {
			t.Errorf("a leaf, copied to %T: %v", to, err)
		}
	}
}
