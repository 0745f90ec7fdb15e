package archive

import (
	"slices"
	"testing"
)

func TestLateLogClosesAGap(t *testing.T) {
	before := Log{From: Position{1, 30, 3}, To: Position{1, 40, 4}}
	late := Log{From: before.To, To: Position{1, 50, 5}}
	begun := Log{From: Position{1, 40, 0}, To: late.To}
	for _, logs := range [][]Log{{before, begun, late}, {before, late, begun}} {
		windows, err := new(Archive).link(t.Context(), logs)
		if err != nil || len(windows) != 1 {
			t.Fatalf("%d windows, error %v", len(windows), err)
		}
		if got := windows[0].Logs; len(got) < 2 || !slices.Equal(got[:2], []Log{before, late}) {
			t.Errorf("a replay cannot follow the logs %v", got)
		}
	}
}
