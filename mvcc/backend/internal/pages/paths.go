package pages

import (
	"math"
	"os"
)

// Paths checks the pages that bbolt reads and frees when it changes some keys of a bucket. They may have changed since
// the check of the whole file. bbolt would then overflow the stack, drop keys, or free pages that are in use. All
// methods need a guard.
type Paths struct {
	bucket  Bucket
	checked map[uint64]bool
	// leaf is the leaf of the last key.
	leaf node
}

// Paths returns the Paths of the bucket with a name. It needs a guard.
func (f File) Paths(name string) (*Paths, error) {
	p := &Paths{bucket: *f.Root(), checked: map[uint64]bool{}}
	if err := p.Check([]byte(name)); err != nil {
		return nil, err
	}
	b, err := f.Bucket(name)
	if err == nil && b.inline == nil {
		err = damaged("it has no bucket %s", name)
	}
	return &Paths{bucket: b, checked: p.checked}, err
}

// Check checks the pages on the path to key, and the sibling with which a removal would merge each of them. Keys in
// order are fastest.
func (p *Paths) Check(key []byte) error {
	if p.leaf.page != nil && p.leaf.spans(key) {
		return nil
	}
	n := node{id: p.bucket.root}
	if n.id == 0 {
		n.page = p.bucket.inline
	}
	for range maxHeight {
		if err := p.read(&n); err != nil {
			return err
		}
		if n.page.kind() == kindLeaf {
			p.leaf = n
			return nil
		}
		i := n.search(key)
		if sibling := max(i-1, 1-i); sibling < n.page.count() {
			if err := p.read(new(n.child(sibling))); err != nil {
				return err
			}
		}
		n = n.child(i)
	}
	return damaged("page %d is below too many branches", n.id)
}

// read sets the page of n, unless that is inline, and checks it once.
func (p *Paths) read(n *node) (err error) {
	if n.page == nil {
		if n.page, err = p.bucket.file.page(n.id, nil); err != nil {
			return err
		}
	}
	if p.checked[n.id] {
		return nil
	}
	p.checked[n.id] = true
	if err := n.check(); err != nil {
		return err
	}
	if first, end := n.page.contents(); first != pageHeader+elementSize*uint64(n.page.count()) || end < (n.page.span()-1)*p.bucket.file.pageSize {
		return damaged("the header of page %d does not fit its contents", n.id)
	}
	return nil
}

// LastCommit returns the number of the commit with which bbolt would begin a transaction now, and the header of its
// freelist, if it has one. The next commit frees the pages that this header names.
//
// The error is damage if there is no such commit, or if the file has been cut off. LastCommit uses no memory map.
func LastCommit(from *os.File) (id uint64, freelist string, err error) {
	f, err := Open(from, math.MaxInt64, nil)
	if err != nil {
		return 0, "", err
	}
	info, err := from.Stat() // afterwards, since a commit may extend the file meanwhile
	if err == nil && uint64(info.Size())/f.pageSize < f.End {
		err = f.cutOff(uint64(info.Size()))
	}
	var header page
	if err == nil && f.HasFreelist() {
		header, err = f.read(f.meta.freelist()*f.pageSize, pageHeader)
	}
	return f.meta.txid(), string(header), err
}
