package pages

import (
	"bytes"
	"slices"
	"sync/atomic"
)

// This file chooses the leaves that a planner requests for readers and for cursors.

// advise calls f, which reads ahead, if t has a branch. It leaves damage to the reader.
func (t *Tree) advise(f func()) {
	_ = TrapFaults(func() error {
		if t.measure() == nil && t.height > 0 {
			f()
		}
		return nil
	})
}

// Fetcher has the system read leaves for the readers of one file, and waits for them. Of a very large leaf, it
// requests only the keys. The zero value is ready to use, by any goroutine.
type Fetcher struct {
	usual atomic.Uint64 // blocks of the smallest leaf of the last call
}

// Rows fetches the leaves of up to Batch rows.
func (f *Fetcher) Rows(t *Tree, rows Keys) {
	t.advise(func() {
		leaves, guess := make([]request, rows.Len), max(f.usual.Load(), 1)
		for i := range leaves {
			key := rows.At(i)
			leaves[i] = request{t.leaf(key.Bytes()).id, guess}
		}
		f.fetch(t, slices.Compact(leaves))
	})
}

// Range fetches up to n leaves with keys from first to last. It returns the first key after them, or nil if no more
// are needed.
func (f *Fetcher) Range(t *Tree, first, last []byte, n int) (next []byte) {
	t.advise(func() {
		var leaves []request
		for at := first; at != nil && bytes.Compare(at, last) <= 0; {
			if len(leaves) == n {
				next = bytes.Clone(at)
				break
			}
			leaf := t.leaf(at)
			leaves, at = append(leaves, request{leaf.id, max(f.usual.Load(), 1)}), leaf.high
		}
		f.fetch(t, leaves)
	})
	return next
}

func (f *Fetcher) fetch(t *Tree, leaves []request) {
	if len(leaves) == 0 {
		return
	}
	p, usual := planner{file: &t.file, values: maxAdvice, wait: true}, uint64(largeLeaf)
	for _, r := range leaves[:p.fetch(leaves, unlimited)] {
		usual = min(usual, r.blocks)
	}
	f.usual.Store(usual)
}

// lookaheadBlocks is the number of blocks by which each stage of a Lookahead is ahead.
const lookaheadBlocks = 4 << 20 / block

// Lookahead has the system read the leaves of a bucket before a cursor reaches them. It does not wait, so a leaf passes
// the two stages of the planner in different calls. A leaf that a commit has moved meanwhile only costs time. The zero
// value is ready to use.
type Lookahead struct {
	next   []byte // a key in the first leaf that is not in the queue yet
	listed bool   // there is no such leaf
	// queue has its leaves in the order of keys.
	queue []aheadLeaf
	whole int    // leaves at the front of the queue that have passed the second stage
	usual uint64 // blocks of recent leaves; 0 before the first
}

type aheadLeaf struct {
	request
	high []byte // all its keys are less; nil for the last leaf
}

// Advance requests the leaves after the key last, as far as that has not been done.
func (a *Lookahead) Advance(t *Tree, last []byte) {
	for len(a.queue) > 0 && a.queue[0].high != nil && bytes.Compare(a.queue[0].high, last) <= 0 {
		a.queue = a.queue[1:]
		a.whole = max(a.whole-1, 0)
	}
	if len(a.queue) == 0 {
		a.next = bytes.Clone(last)
	}
	t.advise(func() {
		p, first := planner{file: &t.file, values: unlimited}, a.whole
		for n := requested(a.queue[:first]); n < lookaheadBlocks && a.whole < len(a.queue); a.whole++ {
			p.complete(&a.queue[a.whole].request)
			n += a.queue[a.whole].blocks
		}
		p.submit()
		if n := uint64(a.whole - first); n > 0 {
			a.usual = min((requested(a.queue[first:a.whole])+n/2)/n, maxAdvice)
		}
		for n, guess := requested(a.queue[a.whole:]), max(a.usual, 1); n < lookaheadBlocks && !a.listed; n += guess {
			leaf := t.leaf(a.next)
			a.next = bytes.Clone(leaf.high)
			a.listed = leaf.high == nil
			a.queue = append(a.queue, aheadLeaf{request{leaf.id, guess}, a.next})
			p.begin(request{leaf.id, guess})
		}
		p.submit()
	})
}

func requested(leaves []aheadLeaf) (blocks uint64) {
	for _, l := range leaves {
		blocks += l.blocks
	}
	return blocks
}
