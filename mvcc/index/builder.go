package index

import (
	"strings"

	"github.com/coordd/coordd/mvcc/backend"
)

const (
	// slabSize is the size of the allocations that keys share when an index is built. It is small,
	// since a slab stays in memory as long as any of its keys.
	slabSize = 2 << 10
	// slabEntries is the number of entries that share an allocation. It is small for the same reason.
	// They fill a size class of the allocator, and a quarter of a new leaf.
	slabEntries = 14
	// longKey is the length above which a key has an allocation of its own.
	longKey = slabSize / 8
	// fillEntries and fillKids are the sizes of new leaves and branches. They leave space for
	// insertions.
	fillEntries = maxEntries * 7 / 8
	fillKids    = maxKids * 7 / 8
)

// Change is one row for a [Builder].
type Change struct {
	Key []byte
	backend.RowID
	// The content of the row of a put, zero for a tombstone.
	Create, Version, Lease int64
}

// Builder builds a part of a tree from rows. The rows must come in the order of keys, and those of
// one key in the order of revisions. [Build] joins the parts. Several builders may work at the same
// time. The zero value is ready to use.
type Builder struct {
	slab    strings.Builder
	spare   []Entry // the rest of the current slab of entries
	leaves  []kid
	leaf    *node
	pending Change // the newest change of the current key
	older   []change
	any     bool // pending is set
}

// Add adds the next row. The key must stay valid until a row with another key is added, or until
// [Build].
func (b *Builder) Add(c Change) {
	if b.any && string(b.pending.Key) == string(c.Key) {
		b.older = append(b.older, pack(b.pending.Revision, b.pending.Tombstone))
	} else {
		b.flush()
	}
	b.pending, b.any = c, true
}

// flush adds the entry of the current key to the leaf.
func (b *Builder) flush() {
	if !b.any {
		return
	}
	p := &b.pending
	e := b.allocate()
	e.key, e.last = b.intern(p.Key), pack(p.Revision, p.Tombstone)
	e.create, e.version, e.lease = p.Create, p.Version, p.Lease
	if len(b.older) > 0 {
		e.older = append([]change(nil), b.older...)
		b.older = b.older[:0]
	}
	b.push(e)
	b.pending, b.any = Change{}, false
}

// allocate returns an empty entry for the current key. A replaced entry stays in its slab, with all
// that it refers to. So an entry with older changes or with a long key is in no slab.
func (b *Builder) allocate() *Entry {
	if len(b.older) > 0 || len(b.pending.Key) > longKey {
		return new(Entry)
	}
	if len(b.spare) == 0 {
		b.spare = make([]Entry, slabEntries)
	}
	e := &b.spare[0]
	b.spare = b.spare[1:]
	return e
}

// push adds an entry to the leaf.
func (b *Builder) push(e *Entry) {
	if b.leaf == nil || len(b.leaf.entries) == fillEntries {
		b.endLeaf()
		b.leaf = &node{entries: make([]*Entry, 0, fillEntries)}
	}
	b.leaf.entries = append(b.leaf.entries, e)
}

func (b *Builder) endLeaf() {
	if b.leaf != nil {
		b.leaf.reindex()
		b.leaves = append(b.leaves, describe(b.leaf.entries[0].key, b.leaf))
	}
}

// intern copies a key into a slab.
func (b *Builder) intern(key []byte) string {
	if len(key) > longKey {
		return string(key)
	}
	if b.slab.Cap()-b.slab.Len() < len(key) {
		b.slab = strings.Builder{}
		b.slab.Grow(slabSize)
	}
	at := b.slab.Len()
	b.slab.Write(key)
	return b.slab.String()[at:]
}

// Build returns the tree of all rows that were added to parts. The keys of each part must come
// before those of the next part. The builders must not be used any more.
func Build(parts ...*Builder) *Tree {
	var level []kid
	for _, b := range parts {
		b.flush()
		b.endLeaf()
		level = append(level, b.leaves...)
	}
	for len(level) > 1 {
		var above []kid
		for len(level) > 0 {
			n := min(len(level), fillKids)
			branch := &node{kids: append([]kid(nil), level[:n]...)}
			branch.reindex()
			above = append(above, describe(level[0].low, branch))
			level = level[n:]
		}
		level = above
	}
	if len(level) == 0 {
		return new(Tree)
	}
	return &Tree{root: level[0].node}
}
