package simfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// Crash returns what a disk may hold after a power cut at this moment: everything synced, and of
// the rest what r chooses. If r is nil, the rest is lost. The result is independent of m, has no
// locks, and counts as synced. m can still be used, so a test can cut the power several times in
// one history.
func (m *Mem) Crash(r *rand.Rand) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	copies := make(map[*memData]*memData)
	return &Mem{
		root: crashDir(m.root, r, func(d *memData) *memData {
			if _, ok := copies[d]; !ok {
				copies[d] = d.afterCrash(r)
			}
			return copies[d]
		}),
		locks: make(map[string]struct{}),
	}
}

// Kill returns what the next process sees after this one was killed: everything written, and no
// locks. Unsynced data remains unsynced.
func (m *Mem) Kill() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	copies := make(map[any]any)
	return &Mem{root: killCopy(m.root, copies).(*memDir), locks: make(map[string]struct{})}
}

// crashDir returns a directory with its synced names and some of the later changes: a prefix, as a
// journal would keep, or any subset.
func crashDir(d *memDir, r *rand.Rand, file func(*memData) *memData) *memDir {
	names := maps.Clone(d.durable)
	if r != nil && len(d.changes) > 0 {
		prefix := r.IntN(len(d.changes) + 1)
		anySubset := r.IntN(2) == 0
		for i, c := range d.changes {
			if keep := i < prefix; anySubset && r.IntN(2) == 0 || !anySubset && keep {
				applyChange(names, c)
			}
		}
	}
	out := newMemDir()
	for _, name := range slices.Sorted(maps.Keys(names)) { // sorted, because r must be used in the same order each time
		switch n := names[name].(type) {
		case *memDir:
			out.names[name] = crashDir(n, r, file)
		case *memData:
			out.names[name] = file(n)
		}
	}
	out.durable = maps.Clone(out.names)
	return out
}

// killCopy copies a node with its history. copies has the copy of each node, because names and
// changes refer to the same nodes.
func killCopy(node any, copies map[any]any) any {
	if c, ok := copies[node]; ok {
		return c
	}
	switch n := node.(type) {
	case *memData:
		c := n.clone()
		copies[node] = c
		return c
	case *memDir:
		c := newMemDir()
		copies[node] = c
		for name, child := range n.names {
			c.names[name] = killCopy(child, copies)
		}
		for name, child := range n.durable {
			c.durable[name] = killCopy(child, copies)
		}
		for _, ch := range n.changes {
			if ch.node != nil {
				ch.node = killCopy(ch.node, copies)
			}
			c.changes = append(c.changes, ch)
		}
		return c
	}
	return nil
}
