package backend

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/pages"
)

func newRand(t testing.TB) *rand.Rand { return rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0)) }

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
			b.DeleteRows(checked(group))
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

// These are facts about pages that tests need in order to damage a file, or to size it.
const (
	pageHeader = 16
	flagBranch = 1
	block      = 4 << 10
)

var native = binary.NativeEndian

// walked checks the pages in the order of keys, and returns the checksum of the contents.
func walked(data []byte) (_ contentSum, err error) {
	var sum sums
	w := pages.Walk{Entry: sum.addEntry, Row: func(key, row []byte) error { sum.add(BucketKey, key, row); return nil }}
	if w.File, err = pages.Open(nil, int64(len(data)), data); err == nil {
		err = w.Check()
	}
	return sum.all, err
}

func checkData(data []byte) error {
	_, err := walked(data)
	return err
}

// harm damages one page of data, as a disk might.
func harm(rng *rand.Rand, data []byte) (at int, page []byte) {
	size := newPageSize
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
	testenv.SkipLong(t)
	rng := newRand(t)
	b, _ := scattered(t, rng, 2<<20, mixed(rng))
	var good bytes.Buffer
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error { _, err := tx.WriteTo(&good); return err }))
	got, err := written(t, b, Sweep{}, refuse)
	if err != nil || !bytes.Equal(got, good.Bytes()) || !bytes.Equal(imageOf(t, b), got) {
		t.Fatalf("the image differs from that of bbolt: %v", err)
	}
	want, err := walked(got)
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
		sum, damage := walked(data)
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
		b.DeleteRows(checked(ids[:50]))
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
			if now < done || now > size || now > done+2*pages.PieceSize {
				t.Errorf("%d of %d bytes after %d", now, size, done)
			}
			done = now
		},
	}, refuse)
	if size := int64(len(data)); err != nil || done != size || paced < size-128<<10 || paced > size+size/10 {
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
		"pace":    s.Verify(t.Context(), Sweep{Pace: func(int) error { return stop }}),
		"writer":  s.Verify(t.Context(), Sweep{To: to}),
		"context": s.Verify(ctx, Sweep{Progress: func(_, _ int64) { cancel(stop) }}),
	} {
		if !errors.Is(err, stop) || errors.Is(err, ErrChanged) {
			t.Errorf("%s: %v", name, err)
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
			must.OK(t, scanRows(&v, Revision{}, rev(last), func(id RowID, row []byte) bool {
				if ok, _ := counts(id, row); ok {
					key := EncodeRowKey(id)
					want = crc32.Update(want, castagnoli, slices.Concat(key.Bytes(), row))
				}
				return true
			}))
			if got, err := v.SumRows(t.Context(), 7, rev(last), counts); err != nil || got != want {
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
		if !c.Swept() || !slices.Equal(got, ids) || c.sums.all != b.sums.all {
			t.Errorf("%d of %d rows were passed on, and the checksum is %x instead of %x", len(got), len(ids), c.sums.all, b.sums.all)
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
	if !errors.Is(err, context.Canceled) || visited > newPageSize {
		t.Errorf("%d bytes of rows were visited: %v", visited, err)
	}
}
