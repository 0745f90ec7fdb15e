package archive

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// These clusters have archives of their own.
const production, restoredProduction, stranger = 100, 101, 200

// refresh returns a restored cluster at an address. It has a log, but no snapshot yet.
func (s side) refresh(origin, parent uint64, address string, began Moment) *leader {
	s.origin, s.parent = origin, parent
	ctx, at := s.t.Context(), []string{address}
	must.OK(s.t, must.Get(s.a.Succession(ctx))(s.t).NoteAddresses(ctx, origin, parent, at))
	must.OK(s.t, s.a.NoteBeginning(ctx, Beginning{Origin: origin, Parent: parent, Began: began}))
	return (&leader{s, 1, 1}).add(false)
}

// copyOf is like refresh, for a cluster that reaches the archive at once, and writes its snapshot.
func (s side) copyOf(origin, parent uint64, address string) *leader {
	l := s.refresh(origin, parent, address, Moment{})
	l.snapshot(2)
	return l.add(true)
}

func TestRefreshReplacesEarlierCopies(t *testing.T) {
	s, _, survey := surveyed(t)
	var all []*leader
	for i, night := range []struct {
		parent  uint64
		address string
	}{
		{production, "a"}, {production, "a"}, {production, "b"}, {production, "b"},
		{4, "c"}, // staging is restored from its own archive
		{production, "d"}, {production, "d"},
	} {
		s.shift -= time.Hour
		l := s.copyOf(uint64(i+1), night.parent, night.address)
		all = append(all, l)
		wantNewest(t, l)
		must.OK(t, survey.Check(t.Context(), l.position()).Problem)
	}
	s.refresh(8, production, "e", Moment{}) // it is killed before its first snapshot
	last := s.copyOf(9, production, "f")
	for _, i := range []int{3, 0, 6} {
		all[i].discard()
		wantNewest(t, last)
	}
}

func TestCopiesThatServeSideBySide(t *testing.T) {
	s, _, survey := surveyed(t)
	first, second := s.copyOf(1, production, "a"), s.copyOf(2, production, "b")
	wantNewest(t, second)
	if v := survey.Check(t.Context(), first.add(false).position()); v.Problem == nil || len(v.Unopposed) != 1 {
		t.Errorf("the earlier copy has the verdict %+v", v)
	}
	wantNewest(t, first.add(true), second)

	third := s.copyOf(3, production, "c")
	wantNewest(t, third)
	must.OK(t, s.a.NoteCompetitor(t.Context(), second.origin, third.origin))
	wantNewest(t, second, third)
}

func TestRefreshLeavesOtherClustersAlone(t *testing.T) {
	for name, other := range map[string]func(side) *leader{
		"was never restored":         func(s side) *leader { return s.begin(1, 0, 0) },
		"restored from that archive": func(s side) *leader { return s.begin(1, 0, 0).copyOf(2, 1, "a") },
		"copy of a third cluster":    func(s side) *leader { return s.copyOf(1, stranger, "a") },
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := surveyed(t)
			l := other(s)
			wantNewest(t, l, s.copyOf(3, production, "b"))
			l.prefer()
			wantNewest(t, l, s.copyOf(4, production, "b"))
		})
	}
	s, _, _ := surveyed(t)
	wantNewest(t, s.copyOf(1, production, "a"), s.begin(2, 0, 0))
}

func TestWrongSnapshotDoesNotReplaceProduction(t *testing.T) {
	s, _, _ := surveyed(t)
	recovered := s.begin(1, 0, 0).copyOf(2, 1, "a")
	wantNewest(t, recovered, s.copyOf(3, stranger, "a"))
}

// The archive cannot tell a wrong snapshot from a refresh after a restore of production.
func TestSnapshotOfAnotherClusterNeedsOneChoice(t *testing.T) {
	s, _, _ := surveyed(t)
	first := s.copyOf(1, production, "a")
	wantNewest(t, first, s.copyOf(2, stranger, "a"))
	wantNewest(t, first, s.copyOf(3, stranger, "a"))
	corrected := s.copyOf(4, first.origin, "a")
	wantNewest(t, corrected)

	refreshed := s.copyOf(5, restoredProduction, "a")
	wantNewest(t, corrected, refreshed)
	refreshed.prefer()
	wantNewest(t, refreshed)
	wantNewest(t, s.copyOf(6, restoredProduction, "a"))
}

// Release 0.7 lets a copy of any cluster yield to a refresh at its address. An upgrade must not change what such an
// archive restores.
func TestClaimOfRelease07Holds(t *testing.T) {
	s, _, _ := surveyed(t)
	first, second := s.copyOf(1, production, "a"), s.copyOf(2, stranger, "a")
	must.OK(t, s.a.writeNote(t.Context(), claim{yields, first.position(), second.origin, 1}.note()))
	wantNewest(t, second)
	first.prefer()
	wantNewest(t, first)
}

// The earlier copy has ended when the refresh reaches the archive, but both may have served until then.
func TestRefreshThatReachesTheArchiveLate(t *testing.T) {
	for _, x := range []struct {
		afterLastWrite time.Duration
		competitors    bool
	}{{time.Second, false}, {-time.Second, true}} {
		s, _, _ := surveyed(t)
		first := s.copyOf(1, production, "a")
		second := s.refresh(2, production, "b", Moment{first.time(first.end).Add(x.afterLastWrite), time.Hour})
		if second.snapshot(2); x.competitors {
			wantNewest(t, first, second)
		} else {
			wantNewest(t, second)
		}
	}
}
