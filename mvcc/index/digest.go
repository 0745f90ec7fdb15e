package index

import (
	"bytes"
	"math"
	"sync/atomic"
)

// The longest value and the longest key below a node with a common value. The modes of locks are shorter, and the rows
// that a reader skips are known to be smaller than 1 KiB.
const (
	maxCommonValue = 64
	maxCommonKey   = 768
)

// digests describe the live keys below an immutable node. The first reader that needs a digest computes it, so writes
// do not pay for it. A copy of the node begins without digests.
type digests struct {
	created atomic.Pointer[creations]
	value   atomic.Pointer[commonValue]
}

// creations are the lowest and the highest create revision. Without live keys, low is greater than high.
type creations struct{ low, high int64 }

// commonValue is the value that all live keys have, if there is such a value and it is short.
type commonValue struct {
	common bool
	value  []byte
}

// noCommonValue is shared by all nodes without a common value.
var noCommonValue = new(commonValue)

// settled reports whether a child is immutable and has not changed after main revision main. Only then may a reader at
// that revision use its digests.
func (s Snapshot) settled(k *kid, main int64) bool { return k.node.epoch < s.epoch && k.newest <= main }

// creations returns the digest of the create revisions below an immutable node.
func (n *node) creations() creations {
	if known := n.digests.created.Load(); known != nil {
		return *known
	}
	c := creations{low: math.MaxInt64}
	for _, e := range n.entries {
		if e.Live() {
			c = creations{min(c.low, e.create), max(c.high, e.create)}
		}
	}
	for i := range n.kids {
		if k := &n.kids[i]; k.live > 0 {
			below := k.node.creations()
			c = creations{min(c.low, below.low), max(c.high, below.high)}
		}
	}
	n.digests.created.Store(&c)
	return c
}

// commonValue returns the digest of the values below an immutable node. [Iter.SkipValues] describes read.
func (n *node) commonValue(read func(*Entry) ([]byte, bool)) *commonValue {
	v := n.digests.value.Load()
	if v == nil {
		v = n.findCommonValue(read)
		n.digests.value.Store(v)
	}
	return v
}

// findCommonValue computes the result of commonValue. It stops at the first value that differs.
func (n *node) findCommonValue(read func(*Entry) ([]byte, bool)) *commonValue {
	first := noCommonValue
	for _, e := range n.entries {
		if !e.Live() {
			continue
		}
		value, ok := read(e)
		switch {
		case !ok || len(value) > maxCommonValue || len(e.key) > maxCommonKey:
			return noCommonValue
		case first.common && !bytes.Equal(value, first.value):
			return noCommonValue
		case !first.common:
			first = &commonValue{true, bytes.Clone(value)}
		}
	}
	for i := range n.kids {
		if n.kids[i].live == 0 {
			continue
		}
		below := n.kids[i].node.commonValue(read)
		if !below.common || first.common && !bytes.Equal(below.value, first.value) {
			return noCommonValue
		}
		first = below
	}
	return first
}
