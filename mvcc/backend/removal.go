package backend

import (
	"bytes"
	"iter"
	"slices"
)

// This file finds what bbolt reads and writes to remove rows. It writes the other rows of their leaves again. A leaf
// that keeps one row, or less than about half a page, is merged with a sibling, which is written again, too.

// removal is the estimate for removing the rows of one leaf, in the same commit as the rows before them.
type removal struct {
	rows   int   // at least 1
	size   int64 // of these rows
	copies int64 // bytes that bbolt writes in addition
	// restarts is set if the rows begin another compaction. Their leaves may have changed in the same commit, which
	// this and later estimates do not know.
	restarts bool
}

// leafFate is the effect of a removal on a leaf.
type leafFate int

const (
	leafUnchanged leafFate = iota // its rows are gone already, as after a start from the saved index
	leafShrunk
	leafMerged
	leafEmptied
)

// bytesOf returns the size of the leaf at page id.
func (c *checker) bytesOf(id uint64) int64 { return int64(c.blocksOf(id) * block) }

// sibling returns the page with which bbolt would merge child i of the branch t.
func (t *subtree) sibling(i int) uint64 {
	if i == 0 {
		return t.child(min(1, t.count()-1)).id
	}
	return t.child(i - 1).id
}

// removals yields an estimate for each leaf with some of the rows, in their order, and has the system read these
// leaves ahead. root is that of BucketKey. It panics on a damaged file.
func (c *checker) removals(root uint64, rows []RowID) iter.Seq[removal] {
	return func(yield func(removal) bool) {
		if root == 0 { // the bucket has no page of its own
			return
		}
		f, fetch := finder{root: root}, c.removalFetcher(root)
		if f.height, _ = c.height(root); f.height == 0 {
			yield(removal{rows: len(rows), copies: c.bytesOf(root)})
			return
		}
		var branch, leaf uint64 // of the last estimate
		var beside int64        // size of the unchanged leaf with which the next one may be merged
		leading := false        // all earlier leaves of the branch become empty
		for rest, fetched := rows, 0; len(rest) > 0; {
			if fetched <= 0 {
				fetched = fetch(rest)
			}
			key := EncodeRowKey(rest[0])
			t, at, err := f.find(c, key.Bytes())
			if err != nil {
				panic(err)
			}
			if leading = at == 0 || leading && t.sibling(at) == leaf; leading {
				beside = c.bytesOf(t.child(min(at+1, t.count()-1)).id)
			} else if t.sibling(at) != leaf {
				beside = c.bytesOf(t.sibling(at))
			}
			r, fate := c.removalIn(t.child(at).id, rest)
			switch fate {
			case leafUnchanged:
				leading, beside = false, c.bytesOf(t.child(at).id)
			case leafShrunk:
				leading, beside = false, 0
			case leafMerged:
				leading, beside, r.copies = false, 0, r.copies+beside
			}
			done := len(rows) - len(rest)
			r.restarts = done > 0 && rest[0].Compare(rows[done-1].Revision) < 0
			if t.id != branch {
				r.copies += int64(len(t.page))
			}
			if !yield(r) {
				return
			}
			branch, leaf, rest, fetched = t.id, t.child(at).id, rest[r.rows:], fetched-r.rows
		}
	}
}

// removalIn returns the estimate for the first rows, as far as they belong to the leaf at page id. The estimate does
// not include a merge.
func (c *checker) removalIn(id uint64, rows []RowID) (r removal, _ leafFate) {
	kept, size := 0, uint64(pageHeader)
	c.visit = func(_, key, row []byte) error {
		for ; r.rows < len(rows) && (r.rows == 0 || rows[r.rows].Compare(rows[r.rows-1].Revision) > 0); r.rows++ {
			next := EncodeRowKey(rows[r.rows])
			if order := bytes.Compare(next.Bytes(), key); order == 0 {
				r.rows, r.size = r.rows+1, r.size+int64(len(row))
				return nil
			} else if order > 0 {
				break
			}
		}
		kept, size = kept+1, size+uint64(elementSize+len(key)+len(row))
		return nil
	}
	p, err := c.span(id)
	if err == nil {
		err = c.leaf(id, p, nil, nil)
	}
	if err != nil {
		panic(err)
	}
	switch r.rows = max(r.rows, 1); kept {
	case int(native.Uint16(p[10:])):
		return r, leafUnchanged
	case 0:
		return r, leafEmptied
	}
	if r.copies = int64((size + c.pageSize - 1) / c.pageSize * c.pageSize); kept == 1 || size <= c.pageSize/2 {
		return r, leafMerged
	}
	return r, leafShrunk
}

// removalFetcher returns a function that has the system read the leaves of the first rows, and their siblings. The
// function returns the number of these rows. Otherwise bbolt would wait for each page. root is that of BucketKey. It
// panics on a damaged file.
func (c *checker) removalFetcher(root uint64) func(rows []RowID) int {
	height, _ := c.height(root) // 0 if the rows have no branch
	f := finder{root: root, height: height}
	return func(rows []RowID) int {
		var ids []uint64
		var needs []int // for each row, the number of ids up to its last one
		for i := 0; height > 0 && i < len(rows) && len(ids) < leafBatch; i++ {
			key := EncodeRowKey(rows[i])
			t, at, err := f.find(c, key.Bytes())
			if err != nil {
				break
			}
			for _, id := range [...]uint64{t.sibling(at), t.child(at).id} {
				if id < c.unused && !slices.Contains(ids[max(len(ids)-3, 0):], id) {
					ids = append(ids, id)
				}
			}
			needs = append(needs, len(ids))
		}
		if len(ids) == 0 {
			return len(rows)
		}
		n, _ := slices.BinarySearch(needs, c.fetchLeaves(ids, true)+1)
		return max(n, 1)
	}
}
