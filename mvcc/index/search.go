package index

import (
	"cmp"
	"math"
	"slices"
)

// maxFound bounds the entries that a search collects. For more, a scan in the order of keys is better.
const maxFound = 4096

// Search returns entries of keys in [from, to) that existed at the end of main revision main. They include those that
// needs.Last or needs.Created selects. Search reports false if they are too many, or if neither field is set.
//
// The cost is O(log n) for each result, plus that of the leaves that have changed since main or since the last search.
// If the bounds of needs.Created exclude keys all over the interval, Search may look at each entry.
func (s Snapshot) Search(from, to []byte, main int64, needs *Needs) (found []*Entry, ok bool) {
	switch count := max(needs.Last, needs.Created.Count); {
	case count <= 0 || count > maxFound:
		return nil, false
	case s.root == nil:
		return nil, true
	case needs.Last > 0:
		return appendLast(nil, s.root, from, to, main, int(count)), true
	}
	c := creationSearch{CreatedRange: needs.Created, snapshot: s, main: main}
	c.visit(s.root, from, to)
	return append(c.best, c.changed...), len(c.changed) <= maxFound
}

// between returns the entries of a leaf in [from, to). A nil from means that the interval begins before the node, and
// a nil to that it ends after the node.
func (n *node) between(from, to []byte) []*Entry {
	first, end := 0, len(n.entries)
	if from != nil {
		first = n.search(from)
	}
	if to != nil {
		end = n.search(to)
	}
	return n.entries[first:max(first, end)]
}

// portion is a child of a branch, and the bounds of an interval that may lie within that child.
type portion struct {
	*kid
	from, to []byte
	rank     int64 // in a creationSearch, a lower bound of the ranks below the child
}

// portions returns the children of a branch that may have keys in [from, to) at main revision main.
func (n *node) portions(from, to []byte, main int64) []portion {
	first, last := 0, len(n.kids)-1
	if from != nil {
		first = n.kidFor(from)
	}
	if to != nil {
		last = n.kidFor(to)
	}
	all := make([]portion, 0, max(last-first+1, 0))
	for i := first; i <= last; i++ {
		p := portion{kid: &n.kids[i]}
		if i == first {
			p.from = from
		}
		if i == last {
			p.to = to
		}
		if p.live > 0 || p.newest > main {
			all = append(all, p)
		}
	}
	return all
}

// appendLast appends the last entries below n that existed at main revision main, until found has count entries.
func appendLast(found []*Entry, n *node, from, to []byte, main int64, count int) []*Entry {
	if n.leaf() {
		for _, e := range slices.Backward(n.between(from, to)) {
			if _, ok := e.At(main); ok && len(found) < count {
				found = append(found, e)
			}
		}
		return found
	}
	for _, p := range slices.Backward(n.portions(from, to, main)) {
		if len(found) < count {
			found = appendLast(found, p.node, p.from, p.to, main, count)
		}
	}
	return found
}

// creationSearch finds the entries that a CreatedRange selects. It visits the most promising child first, and skips
// the children that cannot improve the result.
type creationSearch struct {
	CreatedRange
	snapshot Snapshot
	main     int64

	best []*Entry // sorted by compare
	// changed are the entries that have changed since main. Only their rows have the create revisions of that time.
	changed []*Entry
}

// rank returns a number that is lower for a create revision that comes earlier in the result.
func (c *creationSearch) rank(create int64) int64 {
	if c.Newest {
		return -create
	}
	return create
}

func (c *creationSearch) compare(a, b *Entry) int {
	if a.create == b.create {
		return cmp.Compare(a.key, b.key)
	}
	return cmp.Compare(c.rank(a.create), c.rank(b.create))
}

// excludes reports whether a key with a rank cannot be part of the result.
func (c *creationSearch) excludes(rank int64) bool {
	return int64(len(c.best)) == c.Count && rank > c.rank(c.best[c.Count-1].create)
}

func (c *creationSearch) visit(n *node, from, to []byte) {
	if n.leaf() {
		for _, e := range n.between(from, to) {
			c.add(e)
		}
		return
	}
	all := n.portions(from, to, c.main)
	promising := all[:0]
	for _, p := range all {
		p.rank = math.MinInt64
		if p.from == nil && p.to == nil && c.snapshot.settled(p.kid, c.main) {
			created := p.node.creations()
			low, high := max(created.low, c.Min), min(created.high, c.Max)
			if low > high {
				continue
			}
			p.rank = min(c.rank(low), c.rank(high))
		}
		promising = append(promising, p)
	}
	slices.SortFunc(promising, func(a, b portion) int { return cmp.Compare(a.rank, b.rank) })
	for _, p := range promising {
		if c.excludes(p.rank) || len(c.changed) > maxFound {
			return
		}
		c.visit(p.node, p.from, p.to)
	}
}

func (c *creationSearch) add(e *Entry) {
	if e.last.main > c.main {
		if _, existed := e.At(c.main); existed {
			c.changed = append(c.changed, e)
		}
		return
	}
	if !e.Live() || e.create < c.Min || e.create > c.Max || c.excludes(c.rank(e.create)) {
		return
	}
	i, _ := slices.BinarySearchFunc(c.best, e, c.compare)
	c.best = slices.Insert(c.best, i, e)
	c.best = c.best[:min(int64(len(c.best)), c.Count)]
}

// SkipValues moves an iterator that has reached the end of a leaf past the nodes before the key to whose keys all have
// one value at main revision main, if except reports true for that value. read returns the newest value of a live
// entry, which must be valid until its next call, or false if it cannot.
func (it *Iter) SkipValues(
	s Snapshot, to []byte, main int64, read func(*Entry) ([]byte, bool), except func(value []byte) bool,
) {
	if it.leaf == nil {
		return
	}
	for _, e := range it.leaf.entries[it.at:] {
		if _, existed := e.At(main); existed {
			return
		}
	}
	it.nextLeaf(func(k *kid) bool {
		if !s.settled(k, main) || to != nil && k.node.lastKey() >= string(to) {
			return false
		}
		v := k.node.commonValue(read)
		return v.common && except(v.value)
	})
}

// lastKey returns the highest key below n, which may be dead.
func (n *node) lastKey() string {
	for !n.leaf() {
		n = n.kids[len(n.kids)-1].node
	}
	return n.entries[len(n.entries)-1].key
}
