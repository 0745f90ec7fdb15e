package archive

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// overrule chooses the cluster of l over a successor.
func (l *leader) overrule(successor *leader, decided Moment) ([]*Window, error) {
	return l.catalog().Overrule(l.t.Context(), l.origin, successor.origin, decided)
}

func TestOverrule(t *testing.T) {
	s, _, _ := surveyed(t)
	old := s.begin(1, 0, 0).copyOf(2, 1, "a")
	between := s.copyOf(3, old.origin, "a")
	drill := s.copyOf(4, between.origin, "a")
	for range 2 { // the member crashes before it has stored the outcome
		omitted := must.Get(old.overrule(drill, Moment{drill.time(drill.end + 1), time.Hour}))(t)
		if len(omitted) != 2 || omitted[0].End() != between.position() || omitted[1].End() != drill.position() {
			t.Fatalf("omitted %+v", omitted)
		}
		wantNewest(t, old.add(true))
	}
	if got := must.Get(s.a.Succession(t.Context()))(t).Successors(old.origin, []string{"a"}); len(got) > 0 {
		t.Errorf("the chosen cluster has the successors %+v", got)
	}
	wantNewest(t, old, drill.add(true))

	drill.prefer()
	drill.shift = 1000 * time.Hour // a prompt choice compares no clocks, and replaces an earlier one
	must.Get(old.overrule(drill.add(true), Moment{epoch, time.Second}))(t)
	wantNewest(t, old)
}

func TestOverruleDropsOnlyWhatTheOperatorHasMeant(t *testing.T) {
	for want, meanwhile := range map[string]func(old, successor *leader){
		"has changed since":    func(_, successor *leader) { successor.add(true) },
		"has chosen the other": func(_, successor *leader) { successor.prefer() },
		"a third cluster":      func(_, successor *leader) { successor.copyOf(3, successor.origin, "b") },
		"no backups":           func(_, successor *leader) { successor.discard() },
		"a fork": func(old, _ *leader) {
			clone := &leader{old.side, old.end, old.wrote}
			clone.name, clone.shared = "clone", old.end
			clone.add(true)
			old.add(true)
		},
	} {
		s, _, _ := surveyed(t)
		old := s.begin(1, 0, 0).add(true)
		successor := s.copyOf(2, old.origin, "a")
		decided := Moment{successor.time(successor.end), time.Hour}
		meanwhile(old, successor)
		before := len(s.catalog().notes)
		_, err := old.overrule(successor, decided)
		if d, _ := errors.AsType[Declined](err); !strings.Contains(string(d), want) || len(s.catalog().notes) != before {
			t.Errorf("got %v, want no note, because of %q", err, want)
		}
	}
}

func TestOverruleListsAnOlderClusterThatWasChosen(t *testing.T) {
	s, _, _ := surveyed(t)
	first := s.begin(1, 0, 0)
	drill := s.copyOf(2, first.origin, "a")
	first.prefer()
	first.add(true)
	restored := s.copyOf(3, first.origin, "a")
	omitted := must.Get(drill.overrule(restored, Moment{}))(t)
	if len(omitted) != 2 || omitted[0].End() != first.position() || omitted[1].End() != restored.position() {
		t.Errorf("omitted %+v", omitted)
	}
}

func TestOverruleAfterTheClockHasGoneBack(t *testing.T) {
	s, _, _ := surveyed(t)
	old := s.begin(1, 0, 0).add(true)
	successor := s.copyOf(2, old.origin, "a")
	decided := Moment{successor.time(successor.end), -time.Hour}
	if _, err := old.overrule(successor.add(true), decided); !errors.As(err, new(Declined)) {
		t.Errorf("got %v, although the successor has changed since the command", err)
	}
}

func TestOverruleWaitsForASnapshot(t *testing.T) {
	s, _, _ := surveyed(t)
	old, successor := s.refresh(1, production, "a", Moment{}), s.copyOf(2, 1, "a")
	if _, err := old.overrule(successor, Moment{}); err == nil || errors.As(err, new(Declined)) {
		t.Fatalf("got %v, want an error that allows a retry", err)
	}
	old.snapshot(2)
	must.Get(old.overrule(successor, Moment{}))(t)
	wantNewest(t, old)
}
