package index

import (
	"bufio"
	"bytes"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/mvcc/backend"
)

// sample returns a tree with history, deletions, leases and unusual keys, and its last main revision.
func sample(keys int) (*Tree, int64) {
	var b Builder
	main := int64(1 << 50)
	b.Add(Change{RowID: backend.RowID{Revision: backend.Revision{Main: main}}}) // see the empty row in package mvcc
	t := Build(&b)
	for i := range 3 * keys {
		main++
		key := fmt.Appendf(nil, "/k/%d", i*i%keys)
		if i%5 == 4 {
			t.Delete(key, backend.Revision{Main: main}, 0)
		} else {
			t.Put(key, backend.Revision{Main: main, Sub: int64(i)}, int64(i%3-1), noRow)
		}
	}
	t.Put([]byte(strings.Repeat("long", keys)), backend.Revision{Main: main, Sub: 1}, 0, noRow)
	return t, main
}

func encoded(t rapid.TB, tree *Tree, partBytes int) []byte {
	var b bytes.Buffer
	if _, err := tree.Snapshot().encode(&b, partBytes); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func allEntries(tree *Tree) (all []Entry) {
	it := tree.Current().seek(nil, walkAll, 0)
	for e := it.next(); e != nil; e = it.next() {
		all = append(all, *e)
	}
	return all
}

func TestEncodeAndDecode(t *testing.T) {
	tree, last := sample(5000)
	data := encoded(t, tree, 1000)
	got, changes, err := Decode(bufio.NewReader(bytes.NewReader(data)), last, nil)
	if err != nil || !reflect.DeepEqual(allEntries(got), allEntries(tree)) || changes != int64(tree.Current().ChangesAfter(0)) {
		t.Fatalf("another tree with %d changes: %v", changes, err)
	}
	if _, _, err := Decode(bufio.NewReader(bytes.NewReader(data)), last-1, nil); err == nil {
		t.Error("a change after the last revision is accepted")
	}
	if _, _, err := Decode(bufio.NewReader(bytes.NewReader(data[:len(data)-1])), last, nil); err == nil {
		t.Error("an incomplete index is accepted")
	}
}

// The saved rows and the newer ones give the same entries as all rows, wherever the parts end.
func TestDecodeWithNewerRows(t *testing.T) {
	build := func(rows []Change) *Tree {
		var b Builder
		for _, c := range rows {
			b.Add(c)
		}
		return Build(&b)
	}
	rapid.Check(t, func(t *rapid.T) {
		var all, saved, newer []Change
		for i, key := range rapid.SliceOfN(rapid.StringMatching("[abc]{0,5}"), 0, 300).Draw(t, "keys") {
			c := Change{Key: []byte(key), RowID: backend.RowID{Revision: backend.Revision{Main: int64(i + 1)}, Tombstone: i%4 == 3}}
			if !c.Tombstone {
				c.Create, c.Version, c.Lease = c.Main/2, c.Main%5, c.Main%3-1
			}
			all = append(all, c)
		}
		last := rapid.Int64Range(0, int64(len(all))).Draw(t, "last")
		slices.SortStableFunc(all, func(a, b Change) int { return bytes.Compare(a.Key, b.Key) })
		for _, c := range all {
			if c.Main <= last {
				saved = append(saved, c)
			} else {
				newer = append(newer, c)
			}
		}
		data := encoded(t, build(saved), rapid.IntRange(1, 1000).Draw(t, "part"))
		got, changes, err := Decode(bufio.NewReader(bytes.NewReader(data)), last, newer)
		if err != nil || changes != last || !reflect.DeepEqual(allEntries(got), allEntries(build(all))) {
			t.Fatalf("another tree with %d changes: %v", changes, err)
		}
		if got.root != nil {
			checkNode(t, got.root, true)
		}
	})
}

// A key that remains keeps few removed entries in memory, and no long list of older changes.
func TestSlabsAreFreed(t *testing.T) {
	const keys, kept = 1000, 500
	var b Builder
	for i := range int64(keys) {
		for sub := range 1 + i%2*(manyOlder+1) {
			b.Add(Change{Key: fmt.Appendf(nil, "%04d", i), RowID: backend.RowID{Revision: backend.Revision{Main: i + 1, Sub: sub}}})
		}
	}
	tree := Build(&b)
	var removed []weak.Pointer[Entry]
	for i := range int64(keys) {
		if i != kept {
			e, _ := tree.Delete(fmt.Appendf(nil, "%04d", i), backend.Revision{Main: keys + 1, Sub: i}, 0)
			removed = append(removed, weak.Make(e))
		}
	}
	tree.Compact(nil, keys+2, keys, func(backend.CheckedRow) {})
	runtime.GC()
	left := 0
	for _, p := range removed {
		if e := p.Value(); e != nil {
			if left++; len(e.older) > manyOlder {
				t.Errorf("the older changes of key %s are in memory", e.key)
			}
		}
	}
	if left > maxEntries/2/looseFraction || tree.Current().Live() != 1 {
		t.Errorf("%d removed entries are in memory", left)
	}
}

func FuzzDecode(f *testing.F) {
	tree, last := sample(20)
	f.Add(encoded(f, tree, 40), last)
	f.Fuzz(func(t *testing.T, data []byte, last int64) {
		tree, _, err := Decode(bufio.NewReader(bytes.NewReader(data)), last, nil)
		if err != nil {
			return
		}
		for _, e := range allEntries(tree) {
			if found := tree.Current().Get([]byte(e.key)); found == nil || found.last != e.last || e.last.main > last {
				t.Fatalf("key %q has the entry %v instead of %v", e.key, found, e)
			}
		}
		again, _, err := Decode(bufio.NewReader(bytes.NewReader(encoded(t, tree, partBytes))), last, nil)
		if err != nil || !reflect.DeepEqual(allEntries(again), allEntries(tree)) {
			t.Fatalf("another tree after encoding: %v", err)
		}
	})
}
