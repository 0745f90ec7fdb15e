package backend

import "bytes"

// lookaheadBlocks is the number of blocks that each stage of a lookahead requests ahead.
const lookaheadBlocks = 4 << 20 / block

// lookahead has the system read the leaves of a bucket before a cursor reaches them. The leaves of a file that has
// seen many changes lie in no order, so the disk is only fast if it gets many requests at a time.
//
// Only the header of a leaf has its size. So there are two stages. The first one finds leaves in the branch pages,
// and requests as many blocks of each as recent leaves had. The second one reads the header later, and requests what
// is missing. All this is advice: a leaf that a commit has moved meanwhile only costs time.
type lookahead struct {
	next   []byte      // a key in the first leaf that is not in the queue yet
	listed bool        // there is no such leaf
	queue  []aheadLeaf // in the order of keys
	whole  int         // leaves at the front of the queue that have passed the second stage
	usual  uint64      // blocks of recent leaves; 0 before the first
}

// aheadLeaf is a leaf of which some blocks were requested.
type aheadLeaf struct {
	id, blocks uint64
	high       []byte // all its keys are less; nil for the last leaf
}

// advance requests the leaves after the key last, as far as that has not been done. root is that of the bucket.
func (a *lookahead) advance(c *checker, root uint64, last []byte) {
	for len(a.queue) > 0 && a.queue[0].high != nil && bytes.Compare(a.queue[0].high, last) <= 0 {
		a.queue, a.whole = a.queue[1:], max(a.whole-1, 0)
	}
	if len(a.queue) == 0 {
		a.next = bytes.Clone(last)
	}
	_ = guard(func() error { // the cursor reports damage
		if a.complete(c); root == 0 || a.listed {
			return nil
		}
		return a.list(c, root)
	})
}

func requested(leaves []aheadLeaf) (blocks uint64) {
	for _, l := range leaves {
		blocks += l.blocks
	}
	return blocks
}

// list is the first stage.
func (a *lookahead) list(c *checker, root uint64) (err error) {
	f := finder{root: root}
	if f.height, err = c.height(root); err != nil || f.height == 0 {
		return err
	}
	r, guess := readAhead{data: c.data}, max(a.usual, 1)
	for blocks := requested(a.queue[a.whole:]); blocks < lookaheadBlocks && !a.listed; blocks += guess {
		parent, i, err := f.find(c, a.next)
		if err != nil {
			return err
		}
		leaf := parent.child(i)
		a.next, a.listed = bytes.Clone(leaf.high), leaf.high == nil
		a.queue = append(a.queue, aheadLeaf{leaf.id, guess, a.next})
		c.request(&r, leaf.id, 0, guess)
	}
	r.fetch()
	return nil
}

// complete is the second stage.
func (a *lookahead) complete(c *checker) {
	r, first := readAhead{data: c.data}, a.whole
	for blocks := requested(a.queue[:first]); blocks < lookaheadBlocks && a.whole < len(a.queue); a.whole++ {
		l := &a.queue[a.whole]
		size := min(c.blocksOf(l.id), lookaheadBlocks)
		c.request(&r, l.id, l.blocks, size)
		l.blocks, blocks = size, blocks+size
	}
	r.fetch()
	if n := uint64(a.whole - first); n > 0 {
		a.usual = min((requested(a.queue[first:a.whole])+n/2)/n, maxAdvice)
	}
}

// request adds the blocks of the page id to r, from one up to another, as far as they are in the file.
func (c *checker) request(r *readAhead, id, from, to uint64) {
	start := id * c.pageSize / block
	for b := start + from; b < min(start+to, c.size/block); b++ {
		r.blocks = append(r.blocks, b)
	}
}
