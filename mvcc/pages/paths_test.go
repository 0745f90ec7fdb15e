package pages

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// deepRows returns a file whose rows have several levels of branches, and their keys.
func deepRows(t *testing.T) (db *bbolt.DB, keys [][]byte) {
	db = openBolt(t, filepath.Join(t.TempDir(), "db"), bbolt.Options{NoFreelistSync: true, PageSize: minPageSize})
	change(t, db, RowBucket, func(b *bbolt.Bucket) {
		for i := range 4000 {
			keys = append(keys, rowKey(2*i))
			must.OK(t, b.Put(keys[i], make([]byte, 150)))
		}
	})
	return db, keys
}

// checkPaths returns the Paths of the rows of an image after the check of keys.
func checkPaths(data []byte, keys ...[]byte) (p *Paths, err error) {
	err = TrapFaults(func() error {
		p, err = must.Value(fileOf(data)).Paths(RowBucket)
		for i := 0; err == nil && i < len(keys); i++ {
			err = p.Check(keys[i])
		}
		return err
	})
	return p, err
}

func TestPathsCheckWhatRemovalsFree(t *testing.T) {
	testenv.SkipLong(t)
	rng := newRand(t)
	for range 10 {
		db, keys := deepRows(t)
		for len(keys) > 0 {
			// As in a compaction, most rows of a range go. Half of the ranges begin with the first row.
			from := rng.IntN(2) * rng.IntN(len(keys))
			to := min(from+1+rng.IntN(300), len(keys))
			oneStaysIn := 2 + rng.IntN(30)
			var removed, kept [][]byte
			for i, key := range keys {
				if from <= i && i < to && rng.IntN(oneStaysIn) > 0 {
					removed = append(removed, key)
				} else {
					kept = append(kept, key)
				}
			}
			keys = kept

			before := imageOf(t, db)
			p, err := checkPaths(before, removed...)
			must.OK(t, err)
			remove(t, db, removed)
			_, old, errOld := walked(before)
			_, now, errNow := walked(imageOf(t, db))
			must.OK(t, errOld, errNow)
			end := must.Value(fileOf(before)).End
			for id := old.Next(First, end); id < end; id = old.Next(id+1, end) {
				isOverflow := page(before[id*minPageSize:]).id() != id
				if !now.has(id) && !p.checked[id] && !isOverflow {
					t.Fatalf("the removal has freed the unchecked page %d", id)
				}
			}
		}
	}
}

// bbolt would not find such a child in its branch, and would keep it there after it has freed it.
func TestKeyOfBranchMustBeginItsChild(t *testing.T) {
	db, _ := deepRows(t)
	sound := imageOf(t, db)
	// The key that results belongs to no row, so all keys stay in order.
	lowerKey := func(branch page) { key := branch.branch(1).key(); key[len(key)-1]-- }
	for name, harm := range map[string]func(root, lowest, leaf page){
		"key of the root":        func(root, _, _ page) { lowerKey(root) },
		"key of a lowest branch": func(_, lowest, _ page) { lowerKey(lowest) },
		"empty leaf":             func(_, _, leaf page) { native.PutUint16(leaf[10:], 0) },
		"leaf named twice":       func(_, lowest, _ page) { native.PutUint64(lowest.branch(1)[8:], lowest.branch(0).child()) },
	} {
		data := slices.Clone(sound)
		f := must.Value(fileOf(data))
		root := must.Value(f.page(must.Value(f.Bucket(RowBucket)).root, nil))
		lowest := must.Value(f.page(root.branch(1).child(), nil))
		leaf := must.Value(f.page(lowest.branch(1).child(), nil))
		first, second := slices.Clone(lowest.branch(0).key()), slices.Clone(lowest.branch(1).key())
		harm(root, lowest, leaf)

		_, errPaths := checkPaths(data, first, second)
		_, _, errWalk := walked(data)
		errSweep := NewSweep(t.Context(), f, Hooks{}).Run()
		for check, err := range map[string]error{"paths": errPaths, "walk": errWalk, "sweep": errSweep} {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: the check of the %s returns %v", name, check, err)
			}
		}
	}
}
