package pages

import "go.etcd.io/bbolt"

// maxHeight is more levels of branches than any file has.
const maxHeight = 32

// Tree finds the leaves of a bucket from its branches, which must have been checked.
type Tree struct {
	file   File
	rows   bool   // if it is set, measure looks up root
	root   uint64 // 0 if the bucket is inline
	height int    // branches above each leaf; set by measure
	near   node   // the lowest branch of the last search
}

// RowTree returns the tree of the rows, without the changes of tx. It is valid until tx ends. It needs a fault trap.
func RowTree(tx *bbolt.Tx) *Tree { return &Tree{file: OfTx(tx, nil), rows: true} }

// measure sets t.height. It needs a fault trap.
func (t *Tree) measure() error {
	if t.rows {
		rows, err := t.file.Bucket(RowBucket)
		if t.root = rows.root; err != nil {
			return err
		}
	}
	if t.root == 0 {
		return nil
	}
	id := t.root
	for t.height = 0; t.height < maxHeight; t.height++ {
		p, err := t.file.page(id, nil)
		if err != nil || p.kind() != kindBranch {
			return err
		}
		id = p.branch(0).child()
	}
	return damaged("page %d is below too many branches", id)
}

// find returns the lowest branch in which key belongs, and the index of its child for key. The height must be at least
// 1. It panics if a branch has been damaged since its check, so it needs a fault trap.
func (t *Tree) find(key []byte) (n node, i int) {
	if n = t.near; n.page != nil && n.spans(key) {
		return n, n.search(key)
	}
	n = node{id: t.root}
	for height := t.height; ; height-- {
		var err error
		if n.page, err = t.file.page(n.id, nil); err != nil {
			panic(damaged("branch %d has changed since its check: %v", n.id, err))
		}
		if i = n.search(key); height == 1 {
			t.near = n
			return n, i
		}
		n = n.child(i)
	}
}

// leaf is like find, but returns the child.
func (t *Tree) leaf(key []byte) node {
	parent, i := t.find(key)
	return parent.child(i)
}

// Key is a copy of the key of a row. It has a fixed size, so that it needs no allocation.
type Key struct {
	buf [23]byte
	n   uint8
}

// KeyOf returns a copy of key, which may have up to 23 bytes.
func KeyOf(key []byte) (k Key) {
	k.n = uint8(copy(k.buf[:], key))
	return k
}

// Bytes returns the key, which is a part of k.
func (k *Key) Bytes() []byte { return k.buf[:k.n] }

// Keys is a list of keys that are encoded on demand.
type Keys struct {
	Len int
	At  func(i int) Key
}
