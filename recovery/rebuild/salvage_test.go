package rebuild

import (
	"testing"
	"time"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/test/must"
)

// A WAL in --wal-dir has outlived its data directory. Another cluster may have the same ids, indexes and terms.
func TestOriginOfLoneWAL(t *testing.T) {
	const written = 1_800_000_000_000
	stamped := func(unixMs int64) func(*Source) {
		stamp := must.Get((&requestpb.InternalRaftRequest{UnixMs: unixMs}).MarshalVT())(t)
		return func(s *Source) {
			s.log[1].Data = append(stamp, s.log[1].Data...)
			s.Time = time.UnixMilli(unixMs)
		}
	}
	for unixMs, want := range map[int64]uint64{written: oldOrigin, written + 1: 0} {
		at := stamped(unixMs)
		for _, base := range []*Source{backup(Snapshot, "11", at), backup(Archive, "11", at), dir(2, "11", at)} {
			lone := dir(1, "1122", damaged, stamped(written))
			lone.Origin, lone.members, lone.wal = 0, nil, lone.log
			if lone.findOrigin([]*Source{lone, base}); lone.Origin != want {
				t.Errorf("%v, written at %d: got the origin %x, want %x", base, unixMs, lone.Origin, want)
			}
		}
	}
}

func TestSalvaged(t *testing.T) {
	// broken returns a damaged directory whose WAL begins with an entry.
	broken := func(terms string, first int, changes ...func(*Source)) *Source {
		s := dir(1, terms, append(changes, damaged)...)
		s.log = s.log[first-1:]
		s.wal = s.log
		return s
	}
	applied := func(index uint64) func(*Source) {
		return func(s *Source) { s.applied, s.appliedTerm = index, s.entry(index).GetTerm() }
	}
	for name, c := range map[string]struct {
		damaged, base *Source
		replayed      int // -1 if the base does not fit
	}{
		"archive":                {broken("1122", 1), backup(Archive, "11", applied(2)), 2},
		"archive before the WAL": {broken("1122", 3), backup(Archive, "11", applied(2)), -1},
		"archive of a fork":      {broken("1122", 1), backup(Archive, "111", applied(3)), -1},
		"encrypted archive":      {broken("1122", 1), backup(Archive, "11", applied(2), damaged), -1},
		"snapshot":               {broken("1122", 2), backup(Snapshot, "11", applied(2)), 2},
		"snapshot before it":     {broken("1122", 4), backup(Snapshot, "11", applied(2)), -1},
		"snapshot of a fork":     {broken("1122", 1), backup(Snapshot, "111", applied(3)), -1},
		"later snapshot":         {broken("11", 1), backup(Snapshot, "111", applied(3)), -1},
		"another cluster":        {broken("1122", 1), dir(2, "11", applied(2), foreign), -1},
		"replaced entries":       {broken("1122", 1), dir(2, "111", applied(1), uncommitted), 3},
		"committed other ones":   {broken("1122", 1), dir(2, "111", applied(1)), -1},
		"bridge":                 {broken("1122", 3), dir(2, "112", applied(1)), 3},
		"replaced bridge":        {broken("1222", 3), dir(2, "111", applied(1), uncommitted), -1},
		"short bridge":           {broken("1122", 4), dir(2, "11", applied(1)), -1},
		"damaged WAL":            {broken("1122", 1, unreadable), dir(2, "11", applied(2)), -1},
		"data file was ahead":    {broken("1122", 1, func(s *Source) { s.Index++ }), dir(2, "11", applied(2)), -1},
	} {
		s := salvaged(c.damaged, c.base)
		if (s == nil) != (c.replayed < 0) {
			t.Errorf("%s: got %v", name, s)
		}
		if s == nil {
			continue
		}
		if got := len(s.after(s.applied)); got != c.replayed {
			t.Errorf("%s: replays %d entries", name, got)
		}
		if got, err := choose([]*Source{c.damaged, c.base, s}); got != s {
			t.Errorf("%s: the choice is %v, %v", name, got, err)
		}
	}
}
