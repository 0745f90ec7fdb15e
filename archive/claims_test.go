package archive

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// recover is like begin, for a recovered cluster.
func (s side) recover(origin, parent uint64) *leader {
	s.origin, s.parent = origin, parent
	must.OK(s.t, s.a.NoteBeginning(s.t.Context(), Beginning{Origin: origin, Parent: parent, Recovered: true}))
	l := &leader{s, 1, NoWrite}
	l.add(false).snapshot(2)
	return l
}

// withoutParent is like begin, for a cluster that starts empty or with data of etcd.
func (s side) withoutParent(origin uint64, revision int64) *leader {
	s.origin, s.parent = origin, 0
	must.OK(s.t, s.a.NoteBeginning(s.t.Context(), Beginning{Origin: origin}))
	l := (&leader{s, 1, NoWrite}).add(false)
	b := Snapshot{At: l.position(), Revision: revision, UnixMs: s.time(l.end).UnixMilli()}
	must.OK(s.t, s.a.WriteSnapshot(s.t.Context(), b, 4, strings.NewReader("data")))
	return l
}

func TestRecoveryReplacesNoWritesOfOtherSuccessors(t *testing.T) {
	// Each case returns a timeline that has begun after the lost cluster, whose origin is 1.
	for name, x := range map[string]struct {
		competitor bool
		begin      func(s side, lost *leader) *leader
	}{
		"a restore":                          {false, func(s side, _ *leader) *leader { return s.begin(2, 1, 0).add(false) }},
		"a restore with a write":             {true, func(s side, _ *leader) *leader { return s.begin(2, 1, 0).add(true) }},
		"a recovery":                         {false, func(s side, _ *leader) *leader { return s.recover(2, 1) }},
		"a recovery with a write":            {true, func(s side, _ *leader) *leader { return s.recover(2, 1).add(true) }},
		"an empty start":                     {false, func(s side, _ *leader) *leader { return s.withoutParent(2, 1) }},
		"an empty start with a write":        {true, func(s side, _ *leader) *leader { return s.withoutParent(2, 1).add(true) }},
		"a snapshot of etcd":                 {true, func(s side, _ *leader) *leader { return s.withoutParent(2, 1<<50) }},
		"one key of etcd, with its revision": {true, func(s side, _ *leader) *leader { return s.withoutParent(2, 2) }},
		"a corrected restore": {false, func(s side, _ *leader) *leader {
			s.begin(2, 1, 0).add(true)
			return s.begin(3, 1, 0)
		}},
		"a restore of a restore with a write": {true, func(s side, _ *leader) *leader {
			s.begin(2, 1, 0).add(true)
			return s.begin(3, 2, 0)
		}},
		"a restore whose parent was deleted": {true, func(s side, lost *leader) *leader {
			restored := s.begin(2, 1, 0).add(true)
			lost.discard()
			return restored
		}},
		"a restore that may have a write before its first log": {true, func(s side, _ *leader) *leader {
			s.origin, s.parent = 2, 1
			must.OK(s.t, s.a.NoteBeginning(s.t.Context(), Beginning{Origin: 2, Parent: 1}))
			l := &leader{s, 5, 5}
			l.add(false).snapshot(l.end)
			return l
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := surveyed(t)
			other := x.begin(s, s.begin(1, 0, 0).add(true))
			recovered := s.recover(9, 1)
			if !x.competitor {
				wantNewest(t, recovered)
				other.add(true)
			}
			wantNewest(t, other, recovered)
			other.prefer()
			wantNewest(t, other)
		})
	}
}

func TestRecoveriesNeedNoChoice(t *testing.T) {
	s, _, _ := surveyed(t)
	s.begin(1, 0, 0).add(true)
	wantNewest(t, s.recover(2, 1).add(true))
	kept := s.recover(3, 2).add(true)
	wantNewest(t, kept)

	s.begin(4, 3, 0).add(true)
	kept.prefer()
	wantNewest(t, s.recover(5, 3).add(true))
	wantNewest(t, s.begin(6, 3, 0))
}

func TestDeletingTheCompetitorOfARecovery(t *testing.T) {
	s, _, _ := surveyed(t)
	s.begin(1, 0, 0).add(true)
	restored := s.begin(2, 1, 0).add(true)
	recovered := s.recover(3, 1)
	restored.discard()
	wantNewest(t, recovered)
}

// The archive was behind at the rebuild, and a surviving member of the lost cluster catches up afterwards.
func TestInheritedWritesMakeNoCompetitor(t *testing.T) {
	s, _, _ := surveyed(t)
	lost := s.begin(1, 0, 0).add(true)
	before := lost.end
	lost.add(true)
	step := lost.end - before
	s.origin, s.parent = 2, 1
	must.OK(t, s.a.NoteBeginning(t.Context(), Beginning{Origin: 2, Parent: 1, Recovered: true, Inherited: lost.end + step}))
	rebuilt := &leader{s, 1, NoWrite}
	rebuilt.add(false).snapshot(2)
	lost.add(true)
	wantNewest(t, rebuilt)
	lost.add(true)
	wantNewest(t, lost, rebuilt)
}
