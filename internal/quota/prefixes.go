package quota

import (
	"bytes"
	"iter"
	"sort"
)

// prefixes finds the prefixes of a key in a sorted list. It never changes.
type prefixes []link

// link is a prefix with the place of the longest other one that it begins with, or -1.
type link struct {
	prefix []byte
	outer  int
}

func prefixesOf(quotas []*quota) prefixes {
	list := make(prefixes, len(quotas))
	for i, q := range quotas {
		list[i] = link{q.prefix, list.longest(q.prefix, i-1)}
	}
	return list
}

// longest returns the place of the longest prefix of key, or -1. i is that of the last item that is not above key.
// Whatever lies between a prefix and its key begins with that prefix. So each prefix of key is one of item i, too.
func (list prefixes) longest(key []byte, i int) int {
	for i >= 0 && !bytes.HasPrefix(key, list[i].prefix) {
		i = list[i].outer
	}
	return i
}

// of returns the places of all prefixes of key, the longest first.
func (list prefixes) of(key []byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		above := sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].prefix, key) > 0 })
		for i := list.longest(key, above-1); i >= 0 && yield(i); {
			i = list[i].outer
		}
	}
}
