package lease

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestKeySet compares a set of many keys with a map. A check must need few calls, since each put with the
// lease makes one.
func TestKeySet(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	var s keySet
	model := map[string]bool{}
	grow := true
	for i := range 60_000 {
		switch {
		case len(model) > 8000:
			grow = false
		case len(model) == 0:
			grow = true
		}
		k := fmt.Sprintf("%04d", r.IntN(10_000))
		if s.has(k) != model[k] {
			t.Fatalf("has %s: %t", k, s.has(k))
		}
		if grow != (r.IntN(10) == 0) {
			s.add([]byte(k))
			model[k] = true
		} else {
			s.remove(k)
			delete(model, k)
		}
		if i%500 != 0 {
			continue
		}
		want := slices.Sorted(maps.Keys(model))
		if got := slices.Collect(s.from("")); !slices.Equal(got, want) {
			t.Fatalf("after %d changes: got %d keys, want %d", i, len(got), len(want))
		}
		from := fmt.Sprintf("%04d", r.IntN(10_000)) // a gap without permission
		to := from + string(rune('0'+r.IntN(10)))
		calls := 0
		ok := s.within(func(key []byte) ([]byte, bool) {
			calls++
			if string(key) < from {
				return []byte(from), true
			}
			return nil, string(key) >= to
		})
		if ok == model[from] || calls > 2 {
			t.Fatalf("%d keys, without permission for %s: %v after %d calls", len(model), from, ok, calls)
		}
	}
}

func TestOneKeyNeedsNoTree(t *testing.T) {
	var s keySet
	key := []byte("sessions/1")
	if n := testing.AllocsPerRun(100, func() { s = keySet{}; s.add(key); s.add(key) }); n > 1 {
		t.Errorf("%v allocations, want only the copy of the key", n)
	}
	s.add([]byte("other"))
	if s.remove(string(key)); s.tree != nil || !s.has("other") || s.len() != 1 {
		t.Errorf("after the removal of one of two keys: %+v", s)
	}
}
