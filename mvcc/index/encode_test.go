package index

import (
	"bufio"
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/coordd/coordd/mvcc/backend"
)

// sample returns a tree with history, deletions, leases and unusual keys, and its last main revision.
func sample(keys int) (*Tree, int64) {
	t, main := new(Tree), int64(1<<50)
	for i := range 3 * keys {
		main++
		key := fmt.Appendf(nil, "/k/%d", i*i%keys)
		if i%5 == 4 {
			t.Delete(key, backend.Revision{Main: main})
		} else {
			t.Put(key, backend.Revision{Main: main, Sub: int64(i)}, int64(i%3-1))
		}
	}
	t.Add(Change{RowID: backend.RowID{Revision: backend.Revision{Main: main}}}) // see the empty row in package mvcc
	t.Put([]byte(strings.Repeat("long", keys)), backend.Revision{Main: main, Sub: 1}, 0)
	return t, main
}

func encoded(t testing.TB, tree *Tree) []byte {
	var b bytes.Buffer
	if _, err := tree.Snapshot().Encode(&b); err != nil {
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
	data := encoded(t, tree)
	got, changes, err := Decode(bufio.NewReader(bytes.NewReader(data)), last)
	if err != nil || !reflect.DeepEqual(allEntries(got), allEntries(tree)) || changes != int64(tree.Current().ChangesAfter(0)) {
		t.Fatalf("another tree with %d changes: %v", changes, err)
	}
	if _, _, err := Decode(bufio.NewReader(bytes.NewReader(data)), last-1); err == nil {
		t.Error("a change after the last revision is accepted")
	}
	if _, _, err := Decode(bufio.NewReader(bytes.NewReader(data[:len(data)-1])), last); err == nil {
		t.Error("an incomplete index is accepted")
	}
}

func FuzzDecode(f *testing.F) {
	tree, last := sample(20)
	f.Add(encoded(f, tree), last)
	f.Fuzz(func(t *testing.T, data []byte, last int64) {
		tree, _, err := Decode(bufio.NewReader(bytes.NewReader(data)), last)
		if err != nil {
			return
		}
		for _, e := range allEntries(tree) {
			if found := tree.Current().Get([]byte(e.key)); found == nil || found.last != e.last || e.last.main > last {
				t.Fatalf("key %q has the entry %v instead of %v", e.key, found, e)
			}
		}
		again, _, err := Decode(bufio.NewReader(bytes.NewReader(encoded(t, tree))), last)
		if err != nil || !reflect.DeepEqual(allEntries(again), allEntries(tree)) {
			t.Fatalf("another tree after encoding: %v", err)
		}
	})
}
