package archive

import (
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func competitorsOfTimeline(t *testing.T, l *leader) []Competitor {
	c, err := l.a.Load(t.Context())
	must.OK(t, err)
	return c.competitorsOf(c.cluster(l.origin).last())
}

func TestKinshipOfCompetitors(t *testing.T) {
	for name, x := range map[string]struct {
		ofLater, ofFirst Kinship
		begin            func(s side) *leader
	}{
		"a restore":      {Replacement, Replaced, func(s side) *leader { return s.begin(2, 1, 0) }},
		"an empty start": {Unordered, Ignored, func(s side) *leader { return s.withoutParent(2, 1).add(true) }},
		"a foreign copy": {Unordered, Unordered, func(s side) *leader { return s.begin(2, 7, 0) }},
		"two restores": {Replacement, Replaced, func(s side) *leader {
			s.begin(2, 1, 0)
			return s.begin(3, 2, 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := surveyed(t)
			first := s.begin(1, 0, 0).add(true)
			later := x.begin(s)
			first.add(true)
			want := func(own, other *leader, kinship Kinship) {
				if got := competitorsOfTimeline(t, own); len(got) != 1 || got[0].End != other.position() || got[0].Kinship != kinship {
					t.Errorf("the rivals of %d are %v, want %v with kinship %d", own.origin, got, other.position(), kinship)
				}
			}
			want(first, later, x.ofLater)
			want(later, first, x.ofFirst)
		})
	}
}

func TestCompetitorsAreBounded(t *testing.T) {
	s, _, _ := surveyed(t)
	var last *leader
	for i := range uint64(namedChoices + 3) {
		last = s.withoutParent(i+1, 1)
	}
	if got := competitorsOfTimeline(t, last); len(got) != namedChoices || got[0].End.Origin != 1 {
		t.Errorf("the rivals are %v", got)
	}
}
