package archive

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// asCopy returns a copy at an address that has written its snapshot, or the refusal of the archive.
func (s side) asCopy(origin uint64, own Copy) (*leader, error) {
	s.origin, s.parent = origin, own.Source
	ctx := s.t.Context()
	if err := s.a.CheckCopy(ctx, origin, own); err != nil {
		return nil, err
	}
	must.OK(s.t, s.a.NoteBeginning(ctx, Beginning{Origin: origin, Parent: own.Source, Copy: &own}))
	l := (&leader{s, 1, 1}).add(false)
	l.snapshot(2)
	return l.add(true), nil
}

func TestCopyReplacesCopiesOfAnySource(t *testing.T) {
	s, _, survey := surveyed(t)
	for i, source := range []uint64{production, production, restoredProduction, 0, 2, stranger} {
		l := must.Get(s.asCopy(uint64(i+1), Copy{Source: source}))(t)
		wantNewest(t, l)
		must.OK(t, survey.Check(t.Context(), l.position()).Problem)
	}
	// Staging is restored from its own archive, without the flag.
	wantNewest(t, s.copyOf(7, 6, "a"))
	wantNewest(t, must.Get(s.asCopy(8, Copy{Source: production}))(t))
}

func TestCopyWritesOnlyWhereItReplacesTheNewestState(t *testing.T) {
	empty := func(s side) { s.begin(1, 0, 0) }
	rebuilt := func(s side) { s.begin(1, 0, 0).copyOf(2, 1, "a") }
	refreshed := func(s side) { s.copyOf(1, production, "a") }
	for name, r := range map[string]struct {
		fill func(side)
		own  Copy
		// owner is the origin in the refusal, or 0.
		owner uint64
	}{
		"its source":                    {empty, Copy{Source: 1}, 1},
		"its source, which was rebuilt": {rebuilt, Copy{Source: 1, GivenUp: []uint64{2}}, 1},
		"the source of its source":      {empty, Copy{Source: stranger}, 1},
		"a rebuilt cluster":             {rebuilt, Copy{Source: stranger}, 2},
		"staging that it has given up":  {empty, Copy{Source: production, GivenUp: []uint64{1}}, 0},
		"staging without the flag":      {refreshed, Copy{Source: stranger, GivenUp: []uint64{1}}, 0},
		"restored from its source":      {refreshed, Copy{Source: production}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := surveyed(t)
			r.fill(s)
			l, err := s.asCopy(9, r.own)
			if foreign, _ := errors.AsType[Foreign](err); foreign.Origin != r.owner {
				t.Fatalf("got %v, want a refusal for origin %d", err, r.owner)
			}
			if r.owner == 0 {
				must.OK(t, err)
				wantNewest(t, l)
			}
		})
	}
}
