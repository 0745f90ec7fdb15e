package rebuild

import (
	"testing"

	"github.com/coordd/coordd/archive"
)

func TestOnlyALaterLeaderReplacesEntries(t *testing.T) {
	for name, c := range map[string]struct {
		own      *Source
		archived string
		want     uint64
	}{
		"leader was cut off":    {dir(1, "11111", uncommitted), "1122", 2},
		"several elections":     {dir(1, "111", uncommitted), "119", 2},
		"too many elections":    {dir(1, "000", uncommitted), "009", 3},
		"entries are committed": {dir(1, "111"), "1122", 3},
		"own leader is later":   {dir(1, "1113", uncommitted), "1122", 4},
		"diverged before":       {dir(1, "222", uncommitted), "133", 3},
		"archive is behind":     {dir(1, "111", uncommitted), "11", 3},
		"archive is ahead":      {dir(1, "111", uncommitted), "1112", 3},
	} {
		positions := map[archive.Position]bool{}
		for i, e := range dir(0, c.archived).log {
			if i > 0 && c.archived[i] != c.archived[i-1] {
				e.Data = nil
			}
			positions[archive.PositionOf(oldOrigin, e)] = true
		}
		c.own.dropReplaced(func(at archive.Position) bool { return positions[at] })
		if c.own.Index != c.want || uint64(len(c.own.log)) != c.want {
			t.Errorf("%s: it ends at entry %d, and has %d entries; want %d", name, c.own.Index, len(c.own.log), c.want)
		}
	}
}
