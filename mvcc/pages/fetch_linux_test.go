package pages

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/must"
)

// Each leaf is requested before a cursor reaches it, and never more than both stages allow.
func TestLookahead(t *testing.T) {
	const copyStep = 1 << 20 // of a defragmentation
	for _, size := range []int{500, 10_000, 200_000} {
		db, _ := scattered(t, newRand(t), 8<<20, func() int { return size })
		tx, _ := begin(t, db)
		bucket := tx.Bucket([]byte(RowBucket))
		tree := RowTree(tx)
		var a Lookahead
		steps, read := 0, copyStep
		must.OK(t, bucket.ForEach(func(k, v []byte) error {
			if read >= copyStep {
				a.Advance(tree, k)
				steps, read = steps+1, 0
				if n := requested(a.queue); n > 2*lookaheadBlocks+200 {
					return fmt.Errorf("rows of %d bytes: %d blocks are requested", size, n)
				}
			}
			if read += len(v); steps == 1 { // only the first stage has run
				return nil
			}
			for _, l := range a.queue[:a.whole] {
				if l.high == nil || bytes.Compare(k, l.high) < 0 {
					if l.id == tree.leaf(k).id && l.blocks == tree.file.blocks(l.id) {
						return nil
					}
					break
				}
			}
			return fmt.Errorf("rows of %d bytes: the leaf of %x was not requested", size, k)
		}))
	}
}

// Before rows are removed, the system is asked for their leaves, a bounded amount at a time.
func TestRemovalsAreFetched(t *testing.T) {
	b, ids := scattered(t, newRand(t), 2*maxAhead*block, func() int { return 20_000 })
	tx, f := begin(t, b)
	EmptyMap(b, tx.Size())
	must.OK(t, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)))
	var before, after unix.Rusage
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	tree := RowTree(tx)
	must.OK(t, tree.measure())
	n := tree.fetchRemovals(Keys{len(ids), func(i int) Key { return KeyOf(ids[i]) }}, 0)
	if n*20_000 < maxAhead*block/2 || n*20_000 > maxAhead*block*9/8 {
		t.Fatalf("%d of %d rows were fetched", n, len(ids))
	}
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &after))
	if after.Inblock == before.Inblock {
		t.Skip("the system keeps the file in memory, or does not count what is read")
	}
	if asked := int(after.Inblock-before.Inblock) * 512; asked < n*20_000*9/10 {
		t.Errorf("the disk was asked for %d bytes of %d rows", asked, n)
	}
}
