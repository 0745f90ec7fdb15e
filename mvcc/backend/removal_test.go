package backend

import (
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/pages"
)

// estimate returns the sum of the estimates for removing some rows.
func estimate(t *testing.T, b *Backend, rows []RowID) (sum pages.Removal) {
	db := b.db.Load()
	must.OK(t, db.View(func(tx *bbolt.Tx) error {
		return pages.RowTree(tx).Removals(pageKeys(checked(rows)), func(r pages.Removal) bool {
			sum = pages.Removal{Rows: sum.Rows + r.Rows, Size: sum.Size + r.Size, Copies: sum.Copies + r.Copies}
			return true
		})
	}))
	if sum.Rows != len(rows) {
		t.Errorf("the estimates cover %d of %d rows", sum.Rows, len(rows))
	}
	return sum
}

// The estimate is near what bbolt writes, for rows of any size and for any share of them.
func TestRemovalEstimate(t *testing.T) {
	testenv.SkipLong(t)
	rng := newRand(t)
	for _, size := range []int{300, 3000, 10_000} {
		for _, percent := range []int{3, 30, 90} {
			b, ids := scattered(t, rng, 3<<20, func() int { return size })
			doomed := slices.DeleteFunc(ids, func(RowID) bool { return rng.IntN(100) >= percent })
			want, before := estimate(t, b, doomed), b.db.Load().Stats().TxStats
			b.DeleteRows(checked(doomed))
			must.OK(t, advance(b))
			after := b.db.Load().Stats().TxStats
			wrote, slack := after.GetPageAlloc()-before.GetPageAlloc(), int64(32*b.db.Load().pageSize)
			if wrote > want.Copies*3/2+slack || want.Copies > 8*wrote || want.Size != int64(len(doomed)*(size+1)) {
				t.Errorf("%d %% of the rows of %d bytes: estimated %+v, wrote %d bytes", percent, size, want, wrote)
			}
			if again := estimate(t, b, slices.Concat(doomed, doomed)); again.Size != 0 {
				t.Errorf("rows that are gone have %d bytes", again.Size)
			}
		}
	}
}

// A small leaf may be merged with a large one, on either side.
func TestRemovalBesideLargeLeaf(t *testing.T) {
	const large = 1 << 20
	b := open(t, newPath(t), Options{NoSync: true})
	for i := range int64(20) { // a leaf has two rows
		size := b.db.Load().pageSize
		if i == 4 {
			size = large
		}
		b.AppendRow(rev(10*(i+1)), false, make([]byte, size))
	}
	must.OK(t, advance(b))
	rows := func(mains ...int64) (ids []RowID) {
		for _, main := range mains {
			ids = append(ids, RowID{Revision: rev(main)})
		}
		return ids
	}
	for name, ids := range map[string][]RowID{
		"the next leaf": rows(70), "after an empty leaf": rows(70, 80, 90), "after a row that is gone": rows(55, 70),
		"the new first leaf": rows(10, 20, 30),
	} {
		if got := estimate(t, b, ids).Copies; got < large {
			t.Errorf("%s: %d bytes are copied", name, got)
		}
	}
	if n := b.removable(checked(rows(130, 150, 140)), maxCopied); n != 2 {
		t.Errorf("one commit removes %d rows of two compactions", n)
	}
}
