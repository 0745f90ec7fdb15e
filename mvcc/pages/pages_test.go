package pages

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func newRand(t testing.TB) *rand.Rand { return rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0)) }

// mixed returns sizes of rows that share a page, and of some that take several.
func mixed(rng *rand.Rand) func() int {
	return func() int {
		if rng.IntN(40) == 0 {
			return rng.IntN(20_000)
		}
		return rng.IntN(900)
	}
}

func openBolt(t testing.TB, path string, o bbolt.Options) *bbolt.DB {
	o.NoSync, o.InitialMmapSize = true, 256<<20
	db := must.Value(bbolt.Open(path, 0o600, &o))
	t.Cleanup(func() { must.OK(t, db.Close()) })
	return db
}

func newBolt(t testing.TB) *bbolt.DB {
	return openBolt(t, filepath.Join(t.TempDir(), "db"), bbolt.Options{NoFreelistSync: true})
}

func rowKey(n int) []byte { return fmt.Appendf(nil, "%017d", n) }

// change commits the changes of f to a bucket.
func change(t testing.TB, db *bbolt.DB, bucket string, f func(b *bbolt.Bucket)) {
	must.OK(t, db.Update(func(tx *bbolt.Tx) error {
		b := must.Value(tx.CreateBucketIfNotExists([]byte(bucket)))
		b.FillPercent = 0.9
		f(b)
		return nil
	}))
}

// fill adds n keys with values of a size to a bucket.
func fill(t testing.TB, db *bbolt.DB, bucket string, n, size int) {
	change(t, db, bucket, func(b *bbolt.Bucket) {
		for i := range n {
			must.OK(t, b.Put(rowKey(i), make([]byte, size)))
		}
	})
}

func remove(t testing.TB, db *bbolt.DB, keys [][]byte) {
	change(t, db, RowBucket, func(b *bbolt.Bucket) {
		for _, key := range keys {
			must.OK(t, b.Delete(key))
		}
	})
}

// scattered returns a file with two tables and about size bytes of rows, whose leaves lie in no order, and the keys of
// these rows. value returns the size of the next row.
func scattered(t testing.TB, rng *rand.Rand, size int, value func() int) (db *bbolt.DB, keys [][]byte) {
	db = newBolt(t)
	fill(t, db, "table", 300, 30)
	fill(t, db, "inline", 3, 30)
	total, n, noise := 0, 0, rand.NewChaCha8([32]byte{})
	for range 3 {
		var kept [][]byte
		change(t, db, RowBucket, func(b *bbolt.Bucket) {
			for group := range slices.Chunk(keys, 5) {
				if rng.IntN(2) == 0 {
					kept = append(kept, group...)
					continue
				}
				for _, key := range group {
					total -= len(b.Get(key))
					must.OK(t, b.Delete(key))
				}
			}
		})
		change(t, db, RowBucket, func(b *bbolt.Bucket) {
			for keys = kept; total < size; n++ {
				row := make([]byte, 1+value())
				_, _ = noise.Read(row) // a file system cannot compress it
				must.OK(t, b.Put(rowKey(n), row))
				keys, total = append(keys, rowKey(n)), total+len(row)
			}
		})
	}
	return db, keys
}

// begin returns a read transaction that ends with the test, and its file.
func begin(t testing.TB, db *bbolt.DB) (*bbolt.Tx, *os.File) {
	tx, f := must.Value(db.Begin(false)), must.Value(os.Open(db.Path()))
	t.Cleanup(func() { must.OK(t, errors.Join(tx.Rollback(), f.Close())) })
	return tx, f
}

// imageOf returns the file without its room to grow.
func imageOf(t testing.TB, db *bbolt.DB) (data []byte) {
	must.OK(t, db.View(func(tx *bbolt.Tx) error { data = bytes.Clone(mapOf(db, tx.Size())); return nil }))
	return data
}

// seed adds small files, with and without a freelist.
func seed(f *testing.F) {
	db := newBolt(f)
	fill(f, db, "inline", 3, 30)
	f.Add(imageOf(f, db))
	for _, db.NoFreelistSync = range []bool{true, false} {
		fill(f, db, RowBucket, 12, 1500)
		f.Add(imageOf(f, db))
	}
}

func fileOf(data []byte) (File, error) { return Open(bytes.NewReader(data), int64(len(data)), data) }

// summed calls run, and returns a checksum of what w visits meanwhile, in any order.
func summed(w *Walk, run func() error) (sum uint64, err error) {
	w.Entry = func(bucket, key, value []byte) error {
		crc := crc32.Update(crc32.Checksum(bucket, castagnoli), castagnoli, key)
		sum += uint64(crc32.Update(crc, castagnoli, value))
		return nil
	}
	w.Row = func(key, row []byte) error { return w.Entry(nil, key, row) }
	err = run()
	return sum, err
}

// walked is the model of a sweep: it checks the pages in the order of keys. It returns the checksum of
// the contents, and the pages in use.
func walked(data []byte) (sum uint64, used Set, err error) {
	var w Walk
	if w.File, err = fileOf(data); err == nil {
		sum, err = summed(&w, w.Check)
	}
	return sum, w.used, err
}

// surveyed returns a finished survey.
func surveyed(data []byte) (s *Survey, err error) {
	f, err := fileOf(data)
	if err != nil {
		return nil, err
	}
	s = NewSurvey(f, func(key []byte) bool { return len(key) == 17 }, func(_, _ []byte) error { return nil })
	if err = s.Check(); err == nil {
		_, err = s.Leaves(func(int) error { return nil })
	}
	return s, err
}

func TestVersionOfBbolt(t *testing.T) {
	const compared = "go.etcd.io/bbolt v1.5.1"
	mod := string(must.Value(os.ReadFile("../../go.mod")))
	if !strings.Contains(mod, compared+"\n") || strings.Count(mod, "go.etcd.io/bbolt") != 1 {
		t.Fatalf("go.mod does not use %s: compare the assumptions in doc.go with the new source", compared)
	}
}

// Saved indexes contain these numbers.
func TestSizeNumber(t *testing.T) {
	want := 7<<32 | uint64(crc32.Checksum([]byte("\x00\x00\x00\x03lowhigh"), crc32.MakeTable(crc32.Castagnoli)))
	if got := sizeNumber(node{id: 7, low: []byte("low"), high: []byte("high")}, 3); got != want {
		t.Errorf("%x instead of %x", got, want)
	}
}

func TestReadingDoesNotAllocate(t *testing.T) {
	db, keys := scattered(t, newRand(t), 100<<10, func() int { return 500 })
	tx, _ := begin(t, db)
	tree := RowTree(tx)
	must.OK(t, tree.measure())
	if n := testing.AllocsPerRun(10, func() {
		key := KeyOf(keys[len(keys)/2])
		leaf := tree.leaf(key.Bytes())
		leaf.page = must.Value(tree.file.page(leaf.id, nil))
		if err := leaf.eachRow(func(_, _ []byte) error { return nil }); err != nil {
			t.Error(err)
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzCheckData(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, err := walked(data)
		if size, _ := DeclaredSize(data); size < 0 || err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatal(size, err)
		}
	})
}

func FuzzSurvey(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := surveyed(data)
		for i := 0; err == nil && i < len(s.leaves.List); i++ {
			err = s.leaves.Check([]int{i})
		}
		if _, _, full := walked(data); err == nil && full != nil && !s.HasFreelist() {
			t.Fatalf("only the full check finds this: %v", full)
		}
	})
}
