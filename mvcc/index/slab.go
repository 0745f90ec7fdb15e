package index

import "strings"

const (
	// longKey is the length above which a key has an allocation of its own.
	longKey = 256
	// manyOlder is the number of older changes above which these have an allocation of their own.
	manyOlder = 8
	// looseFraction is the number of entries of a leaf divided by the most that may be loose.
	looseFraction = 4
)

// small reports whether e belongs in a slab. A replaced entry stays in its slab, with all that it refers to.
func (e *Entry) small() bool { return len(e.key) <= longKey && len(e.older) <= manyOlder }

// gather replaces the entries of the leaf n by copies in new slabs. The copies share only long keys and many older
// changes with the originals. The writer must own n.
func (n *node) gather() {
	var entries, keyBytes, changes int
	for _, e := range n.entries {
		if e.small() {
			entries++
		}
		if len(e.key) <= longKey {
			keyBytes += len(e.key)
		}
		if len(e.older) <= manyOlder {
			changes += len(e.older)
		}
	}
	var keys strings.Builder
	keys.Grow(keyBytes)
	slab, older := make([]Entry, entries), make([]change, changes)
	for i, from := range n.entries {
		var e *Entry
		if from.small() {
			e, slab = &slab[0], slab[1:]
		} else {
			e = new(Entry)
		}
		if *e = *from; len(e.key) <= longKey {
			keys.WriteString(e.key)
			e.key = keys.String()[keys.Len()-len(e.key):]
		}
		if k := len(e.older); k > 0 && k <= manyOlder {
			copy(older, e.older)
			e.older = older[:k:k] // an append must not reach the next entry's changes
			older = older[k:]
		}
		n.entries[i] = e
		n.gathered = max(n.gathered, e.last.main)
	}
	if n.loose = 0; len(n.entries) > 0 {
		n.keys.prefix = n.entries[0].key[:len(n.keys.prefix)] // or it would keep an old slab
	}
}

// tidy gathers the entries of the leaf n if many are loose. The writer must own n, unless it is nil.
func (n *node) tidy() {
	if n != nil && n.loose*looseFraction > max(len(n.entries), maxEntries/2) {
		n.gather()
	}
}

// inSlab reports whether e, an entry of the leaf n, seems to be in its slab.
func (n *node) inSlab(e *Entry) bool { return e.last.main <= n.gathered && e.small() }

// lowKey returns the first key of the leaf n for a branch, which outlives the slabs of n.
func (n *node) lowKey() string {
	key := n.entries[0].key
	if len(key) > longKey {
		return key
	}
	return strings.Clone(key)
}
