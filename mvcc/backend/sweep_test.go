package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testseed"
)

func newRand(t testing.TB) *rand.Rand { return rand.New(rand.NewPCG(testseed.Or(t, 0), 0)) }

// scattered returns a backend with about size bytes of rows, whose leaves lie in no order, and the ids
// of these rows. value returns the size of the next row.
func scattered(t testing.TB, rng *rand.Rand, size int, value func() int) (b *Backend, ids []RowID) {
	b = open(t, newPath(t), Options{NoSync: true, Member: 1})
	sizes, total, main := map[RowID]int{}, 0, int64(1)
	noise := rand.NewChaCha8([32]byte{})
	for i := range 300 {
		b.Put(BucketLease, fmt.Appendf(nil, "%08d", i), make([]byte, 30))
	}
	for round := range 3 {
		for total < size {
			main++
			id, row := RowID{rev(main), main%9 == 0}, make([]byte, 1+value())
			_, _ = noise.Read(row) // a file system cannot compress it
			b.AppendRow(id.Revision, id.Tombstone, row)
			ids, sizes[id], total = append(ids, id), len(row), total+len(row)
		}
		if must.OK(t, advance(b)); round == 2 {
			break
		}
		var kept []RowID
		for group := range slices.Chunk(ids, 5) {
			if rng.IntN(2) == 0 {
				kept = append(kept, group...)
				continue
			}
			b.DeleteRows(group)
			for _, id := range group {
				total -= sizes[id]
			}
		}
		ids = kept
		must.OK(t, errors.Join(advance(b), advance(b))) // the second commit releases the pages
	}
	return b, ids
}

// mixed returns sizes of rows that share a page, and of some that take several.
func mixed(rng *rand.Rand) func() int {
	return func() int {
		if rng.IntN(40) == 0 {
			return rng.IntN(20_000)
		}
		return rng.IntN(900)
	}
}

// walked is the model of a sweep: it checks the pages in the order of keys. It returns the checksum of
// the contents, and the pages in use.
func walked(data []byte) (sum contentSum, used pageSet, err error) {
	c := &checker{data: data, size: uint64(len(data))}
	c.visit = func(name, key, value []byte) error {
		if b := slices.Index(bucketNames[:], string(name)); b >= 0 && Bucket(b) != BucketMeta {
			sum.add(Bucket(b), key, value)
		}
		return nil
	}
	err = guard(c.file)
	return sum, c.seen, err
}

func checkData(data []byte) error {
	_, _, err := walked(data)
	return err
}

// sweepWays are the ways in which a sweep reads a file.
var sweepWays = map[string]func(s *sweep){
	"blocks":     func(s *sweep) { s.piece = s.size },
	"pieces":     func(s *sweep) { s.piece = 20 << 10 },
	"copy":       func(s *sweep) { s.piece, s.hooks.To = 12<<10, io.Discard },
	"not mapped": func(s *sweep) { s.piece, s.data = 20<<10, nil },
}

// compareWithModel fails unless each way finds the damage that the model finds, or the same contents. A sweep
// also refuses leaves at different depths, which bbolt never writes. It returns the error of the model.
func compareWithModel(t testing.TB, data []byte) error {
	t.Helper()
	sum, used, damage := walked(data)
	for name, way := range sweepWays {
		c := checker{data: data, from: bytes.NewReader(data), size: uint64(len(data))}
		s := newSweep(context.Background(), c, Sweep{})
		way(s)
		found, err := s.open(Options{ReadValues: true})
		text := fmt.Sprint(err)
		switch uneven := strings.HasSuffix(text, "is not a leaf") || strings.HasSuffix(text, "is not a branch"); {
		case err != nil && !errors.Is(err, errDamaged), strings.Contains(text, "runtime error"):
			t.Fatalf("%s: %v", name, err)
		case damage != nil && err == nil, damage == nil && err != nil && !uneven:
			t.Fatalf("%s: the sweep finds %v, the model %v", name, err, damage)
		case err == nil && (found.sum != sum || !slices.Equal(s.seen, used)):
			t.Fatalf("%s: the checksum is %x instead of %x, or other pages are in use", name, found.sum, sum)
		}
	}
	return damage
}

// harm damages one page of data, as a disk might.
func harm(rng *rand.Rand, data []byte) (at int, page []byte) {
	size := os.Getpagesize()
	pick := func() int { return size * (2 + rng.IntN(len(data)/size-2)) }
	at = pick()
	for try := 0; try < 20 && native.Uint16(data[at+8:]) != flagBranch; try++ { // there are few of them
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
	rng := newRand(t)
	b, _ := scattered(t, rng, 600<<10, mixed(rng))
	good := imageOf(t, b)
	must.OK(t, compareWithModel(t, good))
	refused := 0
	for range 500 {
		data := bytes.Clone(good)
		at, page := harm(rng, data)
		if copy(data[at:], page); compareWithModel(t, data) != nil {
			refused++
		}
	}
	if refused < 50 {
		t.Errorf("only %d files were damaged", refused)
	}
}

func FuzzSweep(f *testing.F) {
	b := open(f, savedFile(f, 12, func(int64) int { return 1500 }), quick())
	f.Add(imageOf(f, b))
	f.Fuzz(func(t *testing.T, data []byte) { _ = compareWithModel(t, data) })
}

// written returns what an image writes if it is verified meanwhile.
func written(t *testing.T, b *Backend, hooks Sweep, judge func(error) error) ([]byte, error) {
	s, err := b.Snapshot()
	must.OK(t, err)
	defer func() { must.OK(t, s.Close()) }()
	s.VerifyOnWrite(t.Context(), hooks, judge)
	var out bytes.Buffer
	out.Grow(int(s.Size()))
	n, err := s.WriteTo(&out)
	if n != int64(out.Len()) {
		t.Errorf("%d bytes were written, and %d reported", out.Len(), n)
	}
	return out.Bytes(), err
}

func refuse(damage error) error { return damage }

// An image that is written whole has the contents that were committed, unless the judge accepts the damage.
func TestVerifyOnWrite(t *testing.T) {
	rng := newRand(t)
	b, _ := scattered(t, rng, 2<<20, mixed(rng))
	var good bytes.Buffer
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error { _, err := tx.WriteTo(&good); return err }))
	got, err := written(t, b, Sweep{}, refuse)
	if err != nil || !bytes.Equal(got, good.Bytes()) || !bytes.Equal(imageOf(t, b), got) {
		t.Fatalf("the image differs from that of bbolt: %v", err)
	}
	want, _, err := walked(got)
	must.OK(t, err)
	f, err := os.OpenFile(b.Path(), os.O_WRONLY, 0)
	must.OK(t, err)
	defer f.Close()
	root := int(b.state.Load().file.tx.Cursor().Bucket().Root())
	refused := 0
	for refused < 25 {
		at, page := harm(rng, good.Bytes())
		if at == root*len(page) {
			continue // bbolt reads it to open an image
		}
		data := slices.Concat(good.Bytes()[:at], page, good.Bytes()[at+len(page):])
		sum, _, damage := walked(data)
		_, err := f.WriteAt(page, int64(at))
		must.OK(t, err)
		got, err := written(t, b, Sweep{}, refuse)
		if damage != nil || sum != want {
			refused++
			if !errors.Is(err, ErrChanged) || len(got) == len(data) || !errors.Is(verified(t, b), ErrChanged) {
				t.Fatalf("offset %d: %d of %d bytes were written: %v", at, len(got), len(data), err)
			}
		}
		if got, err := written(t, b, Sweep{}, func(error) error { return nil }); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("offset %d: accepted damage is not written as it is: %v", at, err)
		}
		_, err = f.WriteAt(good.Bytes()[at:][:len(page)], int64(at))
		must.OK(t, err)
	}
}

// Commits during a sweep do not change its image.
func TestSweepBesideCommits(t *testing.T) {
	rng := newRand(t)
	b, ids := scattered(t, rng, 3<<20, mixed(rng))
	want, main := contents(t, b.View()), ids[len(ids)-1].Main
	data, err := written(t, b, Sweep{Pace: func(int) error {
		main++
		b.AppendRow(rev(main), false, make([]byte, 30_000))
		b.DeleteRows(ids[:50])
		ids = ids[50:]
		return advance(b)
	}}, refuse)
	path := newPath(t)
	must.OK(t, errors.Join(err, os.WriteFile(path, data, 0o600)))
	c := open(t, path, Options{ReadOnly: true, ReadValues: true})
	must.OK(t, verified(t, c))
	expect(t, contents(t, c.View()), want...)
}

// The hooks see the whole file. Their errors, and those of the writer, are no damage.
func TestSweepHooks(t *testing.T) {
	rng := newRand(t)
	b, _ := scattered(t, rng, 3<<20, mixed(rng))
	var paced, done int64
	data, err := written(t, b, Sweep{
		Pace: func(n int) error { paced += int64(n); return nil },
		Progress: func(now, size int64) {
			if now < done || now > size || now > done+2*pieceSize {
				t.Errorf("%d of %d bytes after %d", now, size, done)
			}
			done = now
		},
	}, refuse)
	if size := int64(len(data)); err != nil || done != size || paced < size-paceStep || paced > size+size/10 {
		t.Errorf("of %d bytes, %d were paced and %d reported: %v", size, paced, done, err)
	}

	s, err := b.Snapshot()
	must.OK(t, err)
	defer func() { must.OK(t, s.Close()) }()
	stop := errors.New("stop")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	closed, to := io.Pipe()
	must.OK(t, closed.CloseWithError(stop))
	for name, err := range map[string]error{
		"pace":    s.VerifyWith(t.Context(), Sweep{Pace: func(int) error { return stop }}),
		"writer":  s.VerifyWith(t.Context(), Sweep{To: to}),
		"context": s.VerifyWith(ctx, Sweep{Progress: func(_, _ int64) { cancel(stop) }}),
	} {
		if !errors.Is(err, stop) || errors.Is(err, ErrChanged) {
			t.Errorf("%s: %v", name, err)
		}
	}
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
	rng := newRand(t)
	b, ids := scattered(t, rng, 12<<20, mixed(rng))
	b.AppendRow(rev(ids[len(ids)-1].Main+1), false, make([]byte, maxPiece+1))
	must.OK(t, advance(b))
	db, tx, err := b.beginRead()
	must.OK(t, err)
	defer db.end(tx)
	run := func(file *recorded) error {
		s := newSweep(t.Context(), txChecker(db, tx), Sweep{To: io.Discard})
		s.from = file
		return s.run()
	}
	var before, after runtime.MemStats
	file := &recorded{ReaderAt: db.file}
	runtime.ReadMemStats(&before)
	must.OK(t, run(file))
	runtime.ReadMemStats(&after)
	if file.back > 0 || file.end != tx.Size() || file.reads > 2*int(tx.Size()/pieceSize+1) || file.largest > pieceSize {
		t.Errorf("%d bytes were read in this way: %+v", tx.Size(), file)
	}
	if used := after.TotalAlloc - before.TotalAlloc; used > 5*piecesAhead*pieceSize {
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
	b.DeleteRows(ids[len(ids)/3 : len(ids)/2])
	must.OK(t, advance(b))
	data := imageOf(t, b)
	sum, used, err := walked(data)
	must.OK(t, err)
	for name, way := range sweepWays {
		file := &faulty{ReaderAt: bytes.NewReader(data), bad: func(id uint64) bool { return id >= 2 && !used.has(id) }}
		s := newSweep(t.Context(), checker{data: data, from: file, size: uint64(len(data))}, Sweep{})
		way(s)
		found, err := s.open(Options{ReadValues: true})
		if s.hooks.To == nil && (err != nil || found.sum != sum) {
			t.Errorf("%s, free pages: checksum %x instead of %x: %v", name, found.sum, sum, err)
		}
		if s.hooks.To != nil && (!errors.Is(err, errFaulty) || errors.Is(err, errDamaged)) {
			t.Errorf("%s, free pages: %v", name, err)
		}
	}
	for _, to := range []io.Writer{nil, io.Discard} {
		file := &faulty{ReaderAt: bytes.NewReader(data), bad: func(uint64) bool { return false }}
		s := newSweep(t.Context(), checker{from: file, size: uint64(len(data))}, Sweep{To: to})
		must.OK(t, s.walk())
		leaf := s.leaves.next(s.unused/2, s.unused)
		s.piece, file.bad = 20<<10, func(id uint64) bool { return id == leaf }
		if err := s.readLeaves(); !errors.Is(err, errDamaged) {
			t.Errorf("a leaf, copied to %T: %v", to, err)
		}
	}
}

// The hashes are those of a cursor, whatever the order of the leaves.
func TestHashesOfScatteredLeaves(t *testing.T) {
	rng := newRand(t)
	for _, size := range []int{1, 3000, 100 << 10, 3 << 20} {
		b, ids := scattered(t, rng, size, mixed(rng))
		want := crc32.New(castagnoli)
		must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error {
			return tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
				want.Write(name)
				return bucket.ForEach(func(k, v []byte) error { want.Write(slices.Concat(k, v)); return nil })
			})
		}))
		if got, err := b.Checksum(t.Context()); err != nil || got != want.Sum32() {
			t.Errorf("%d bytes: checksum %x instead of %x: %v", size, got, want.Sum32(), err)
		}

		end := ids[len(ids)-1].Main + 1
		b.AppendRow(rev(end), false, []byte("in the tail"))
		b.Publish()
		v := b.View()
		for _, last := range []int64{0, ids[0].Main, ids[rng.IntN(len(ids))].Main, end - 1, end} {
			counts := func(id RowID, _ []byte) (bool, error) { return id.Main%3 != 0 || id.Main == end, nil }
			want := uint32(7)
			must.OK(t, v.Scan(Revision{}, rev(last), func(id RowID, row []byte) bool {
				if ok, _ := counts(id, row); ok {
					key := EncodeRowKey(id)
					want = crc32.Update(want, castagnoli, slices.Concat(key.Bytes(), row))
				}
				return true
			}))
			if got, err := v.Checksum(t.Context(), 7, rev(last), nil, counts); err != nil || got != want {
				t.Errorf("%d bytes, up to revision %d: checksum %x instead of %x: %v", size, last, got, want, err)
			}
		}
		v.Release()
	}
}

// Open passes on each row once, and gives bbolt exactly the free pages. A nearly full disk gets no list.
func TestOpenSweepsOnce(t *testing.T) {
	rng := newRand(t)
	b, ids := scattered(t, rng, freelistFrom, mixed(rng))
	data := imageOf(t, b)
	for _, free := range []int64{0, 1 << 40} {
		path := newPath(t)
		must.OK(t, os.WriteFile(path, data, 0o600))
		var got []RowID
		c := open(t, path, Options{
			NoSync: true, Member: 2, FreeSpace: func(string) (int64, error) { return free, nil },
			OnRow: func(key, _ []byte) { id, _ := DecodeRowKey(key); got = append(got, id) },
		})
		if slices.Equal(got, ids) {
			t.Error("the leaves are not scattered")
		}
		slices.SortFunc(got, func(a, b RowID) int { return a.Compare(b.Revision) })
		if !c.Swept() || !slices.Equal(got, ids) || c.sum != b.sum {
			t.Errorf("%d of %d rows were passed on, and the checksum is %x instead of %x", len(got), len(ids), c.sum, b.sum)
		}
		c.AppendRow(rev(1<<30), false, make([]byte, 1<<20))
		must.OK(t, errors.Join(advance(c), verified(t, c)))
		must.OK(t, c.db.Load().View(func(tx *bbolt.Tx) (bad error) {
			for bad = range tx.Check() {
			}
			return bad
		}))
	}
}

// A sweep visits no further leaf after its context has ended.
func TestSweepEndsWithItsContext(t *testing.T) {
	b, _ := scattered(t, newRand(t), 100<<10, func() int { return 500 })
	v := b.View()
	defer v.Release()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	visited := 0
	err := v.SweepRows(ctx, func(_, row []byte) { visited += len(row); cancel() })
	if !errors.Is(err, context.Canceled) || visited > os.Getpagesize() {
		t.Errorf("%d bytes of rows were visited: %v", visited, err)
	}
}
