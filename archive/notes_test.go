package archive

import "testing"

func TestOnlyTheLatestChoiceCounts(t *testing.T) {
	var notes []note
	add := func(kind noteKind, origin, winner, turn uint64) {
		n, _ := parseNote(claim{kind, Position{origin, 5, 0xab}, winner, turn}.note().name())
		notes = append(notes, n)
	}
	want := func(pairs ...[2]uint64) {
		t.Helper()
		for _, pair := range [][2]uint64{{1, 2}, {2, 1}, {1, 3}, {3, 1}, {2, 3}, {3, 2}} {
			if got := chosenOver(notes, pair[0], pair[1]); got != (len(pairs) > 0 && pairs[0] == pair) {
				t.Errorf("%v: got %t", pair, got)
			}
		}
	}
	add(yields, 1, 2, 1) // a restore
	want()
	add(chosen, 1, 0, 9)
	add(yields, 2, 1, 9)
	want([2]uint64{1, 2})
	add(chosen, 3, 0, 10)
	add(yields, 1, 3, 10)
	want([2]uint64{3, 1})
}
