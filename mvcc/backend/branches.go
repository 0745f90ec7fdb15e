package backend

import (
	"bytes"
	"sort"
)

// This file finds the leaves of BucketKey from its branch pages alone.

// maxHeight is more levels of branch pages than any file has.
const maxHeight = 32

// subtree is a page whose keys must be ≥ low, and < high unless that is nil.
type subtree struct {
	id        uint64
	page      []byte // nil if it has not been read
	low, high []byte
}

// height returns the number of branch pages above the first leaf. It is the same for all leaves.
func (c *checker) height(id uint64) (int, error) {
	for height := range maxHeight {
		p, err := c.span(id)
		if err != nil || native.Uint16(p[8:]) != flagBranch {
			return height, err
		}
		id = native.Uint64(p[pageHeader+8:])
	}
	return 0, damaged("page %d is below too many branches", id)
}

// descend checks the upper branch pages of t, which has a height of at least 1. It calls lowest for
// each branch above the leaves, in the order of keys. The caller checks the elements of these.
func (c *checker) descend(t subtree, height int, lowest func(subtree) error) (err error) {
	if t.page, err = c.page(t.id); err != nil {
		return err
	}
	if native.Uint16(t.page[8:]) != flagBranch {
		return damaged("page %d is not a branch", t.id)
	}
	if height == 1 {
		return lowest(t)
	}
	c.fetchChildren(t.page)
	return c.branch(t.id, t.page, t.low, t.high, func(id uint64, low, high []byte) error {
		return c.descend(subtree{id: id, low: low, high: high}, height-1, lowest)
	})
}

// finder searches the branch pages of a tree. They must have been checked. It may panic otherwise.
type finder struct {
	root   uint64
	height int     // at least 1
	near   subtree // the lowest branch of the last search
}

// find returns the lowest branch in which key belongs, and the index of its child for key.
func (f *finder) find(c *checker, key []byte) (t subtree, i int, err error) {
	t = f.near
	if t.page != nil && bytes.Compare(key, t.low) >= 0 && (t.high == nil || bytes.Compare(key, t.high) < 0) {
		return t, t.search(key), nil
	}
	t = subtree{id: f.root}
	for height := f.height; ; height-- {
		if t.page, err = c.span(t.id); err != nil {
			return subtree{}, 0, err
		}
		if i = t.search(key); height == 1 {
			f.near = t
			return t, i, nil
		}
		t = t.child(i)
	}
}

// count returns the number of children of the branch t.
func (t *subtree) count() int { return int(native.Uint16(t.page[10:])) }

// key returns the key of child i of the branch t.
func (t *subtree) key(i int) []byte {
	e := t.page[pageHeader+elementSize*i:]
	return e[native.Uint32(e):][:native.Uint32(e[4:])]
}

// search returns the index of the child of the branch t in which key belongs.
func (t *subtree) search(key []byte) int {
	return max(sort.Search(t.count(), func(i int) bool { return bytes.Compare(t.key(i), key) > 0 })-1, 0)
}

// child returns child i of the branch t.
func (t *subtree) child(i int) subtree {
	c := subtree{id: native.Uint64(t.page[pageHeader+elementSize*i+8:]), low: t.key(i), high: t.high}
	if i+1 < t.count() {
		c.high = t.key(i + 1)
	}
	return c
}
