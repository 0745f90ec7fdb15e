package archive

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// leader is a side that writes a timeline as a leader of this release does. Each of its logs has a time.
type leader struct {
	side
	end, wrote uint64
}

// begin returns a new cluster in the archive of s.
func (s side) begin(origin, parent uint64, clock time.Duration) *leader {
	s.origin, s.parent, s.shift = origin, parent, clock
	must.OK(s.t, s.a.NoteBeginning(s.t.Context(), Beginning{Origin: origin, Parent: parent}))
	l := &leader{s, 1, 1}
	l.add(false).snapshot(2)
	return l
}

// add archives a write of a client, or an entry such as the expiry of a lease.
func (l *leader) add(byClient bool) *leader {
	if l.end++; byClient {
		l.wrote = l.end
	}
	h := Header{From: l.at(l.end - 1), LastWrite: l.wrote, Marks: []Mark{{l.end, l.time(l.end).UnixMilli()}}}
	log, object, err := l.a.EncodeLog(h, []*raftpb.Entry{l.entry(l.end)})
	must.OK(l.t, errors.Join(err, l.a.Write(l.t.Context(), log.Name(), object)))
	return l
}

func (l *leader) position() Position { return l.at(l.end) }

func (l *leader) prefer() {
	l.t.Helper()
	_, err := l.catalog().Prefer(l.t.Context(), l.position())
	must.OK(l.t, err)
}

// wantNewest checks that a restore takes the only given timeline, or names all of them.
func wantNewest(t *testing.T, timelines ...*leader) {
	t.Helper()
	plan, err := timelines[0].choose(Target{})
	if len(timelines) == 1 && (err != nil || plan.Window.End() != timelines[0].position()) {
		t.Fatalf("got %+v (%v), want %v", plan.Snapshot.At, err, timelines[0].position())
	}
	for _, l := range timelines {
		if len(timelines) > 1 {
			wantError(t, err, "coordd backup choose", l.position().String())
		}
	}
}

func TestOnlyWritesOfClientsMakeACompetitor(t *testing.T) {
	for _, clock := range []time.Duration{-1000 * time.Hour, 0, 1000 * time.Hour} {
		s, _, _ := surveyed(t)
		old := s.begin(1, 0, 0).add(true)
		restored := s.begin(2, 1, clock)
		must.OK(t, s.a.NoteAlive(t.Context(), 1, 2))
		old.add(false).add(false).snapshot(old.end)
		must.OK(t, s.a.Merge(t.Context(), old.catalog().cluster(1).last()))
		wantNewest(t, restored)

		wantNewest(t, old.add(true).add(false), restored)
		restored.prefer()
		old.add(false)
		wantNewest(t, restored.add(true))
		old.prefer()
		wantNewest(t, old)
		wantNewest(t, old.add(true))
		wantNewest(t, restored.add(true), old)
	}
}

func TestTimesFollowTheChosenTimeline(t *testing.T) {
	s, _, _ := surveyed(t)
	first := s.begin(1, 0, 0).add(true)
	production := s.begin(2, 1, time.Hour).add(true)
	staging := s.begin(3, 2, 2*time.Hour).add(true)
	production.shift = 3 * time.Hour
	production.add(true).prefer()
	first.want(Target{At: first.time(50)}, 2, 3)
	production.want(Target{At: staging.time(50)}, 2, 3)
	staging.want(Target{Position: staging.position()}, 2, 3)
}

func TestChoiceBetweenSidesOfAFork(t *testing.T) {
	s, _, survey := surveyed(t)
	a := s.begin(1, 0, 0).add(true)
	b := &leader{a.side, a.end, a.wrote}
	b.name, b.shared = "b", a.end
	b.add(true)
	_, err := a.add(true).add(true).catalog().Prefer(t.Context(), b.at(9))
	wantError(t, err, a.position().String(), b.position().String())
	_, err = a.catalog().Prefer(t.Context(), a.at(2))
	wantError(t, err, "exactly one timeline")
	for _, sides := range [][2]*leader{{a, b}, {b, a}, {a, b}} {
		winner, loser := sides[0], sides[1]
		winner.prefer()
		winner.add(true).add(true).add(true)
		loser.add(false)
		for range 2 {
			v := survey.Check(t.Context(), winner.position())
			if v.Problem != nil || v.Fork {
				t.Fatalf("got %+v", v)
			}
			must.OK(t, s.a.Merge(t.Context(), v.Mergeable))
		}
		if v := survey.Check(t.Context(), loser.position()); v.Problem == nil || !v.Fork {
			t.Errorf("the other side has %+v", v)
		}
		loser.want(Target{Position: loser.position()}, 2, loser.end)
		wantNewest(t, winner)
	}
	wantNewest(t, a, b.add(true))
	wantNewest(t, s.begin(2, 1, -time.Hour))
}

func TestOnlyANoteMakesAGapAFork(t *testing.T) {
	s, _, survey := surveyed(t)
	early := s.begin(1, 0, 1000*time.Hour).add(true)
	late := &leader{early.side, 20, 20}
	late.shift = 0
	late.add(true).snapshot(late.end)
	wantNewest(t, late)
	must.OK(t, s.a.NoteFork(t.Context(), early.position(), survey.Check(t.Context(), early.position()).Beyond))
	wantNewest(t, early.add(true), late.add(true))
	early.prefer()
	wantNewest(t, early)
}

// Release 0.5 has left nothing but times to show that a gap is a fork.
func TestForkOfAnEarlierRelease(t *testing.T) {
	early := newSide(t)
	late := early
	early.shift = time.Hour
	early.logs(1, 2, 3)
	early.snapshot(2)
	late.logs(10, 11, 12)
	late.snapshot(11)
	_, err := early.choose(Target{})
	wantError(t, err, "has a fork")
}

// Release 0.5 notes only that it outlives a successor, and its logs do not show who has written.
func TestPredecessorOfAnEarlierRelease(t *testing.T) {
	for _, goOn := range []func(old side){
		func(old side) { old.logs(5, 6) },
		func(old side) { must.OK(t, old.a.NoteAlive(t.Context(), old.origin, 20)) },
	} {
		s, _, _ := surveyed(t)
		old := s.successor()
		wantNewest(t, s.begin(20, old.origin, -time.Hour))
		goOn(old)
		_, err := s.choose(Target{})
		wantError(t, err, "several clusters")
	}
	s, _, _ := surveyed(t)
	first := &leader{side: s.successor(), end: 5}
	second := &leader{side: first.successor(), end: 5}
	for _, l := range []*leader{first, second, first} {
		l.prefer()
		wantNewest(t, l)
	}
	second.prefer()
	wantNewest(t, s.begin(20, first.origin, 0))
}

// The model has no claims: it only remembers which timelines compete.
func TestNewestStateAgainstAModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 1))
	clock := func() time.Duration { return time.Duration(rng.IntN(2000)-1000) * time.Hour }
	for range 10 {
		s, _, _ := surveyed(t)
		all := []*leader{s.begin(1, 0, clock())}
		competitors := slices.Clone(all)
		for range 12 {
			l := all[rng.IntN(len(all))]
			switch l.shift = clock(); rng.IntN(7) {
			case 0:
				all = append(all, s.begin(uint64(len(all)+1), 0, clock()))
				competitors = append(competitors, all[len(all)-1])
			case 1, 2:
				if len(competitors) > 1 { // a restore leaves only the competitors that are older than its parent
					l = competitors[rng.IntN(len(competitors))]
				} else if competitors[0].origin < l.origin {
					continue
				}
				all = append(all, s.begin(uint64(len(all)+1), l.origin, clock()))
				competitors = append(slices.DeleteFunc(competitors, func(r *leader) bool { return r.origin >= l.origin }), all[len(all)-1])
			case 3:
				l.prefer()
				competitors = []*leader{l}
			case 4:
				if l.add(true); !slices.Contains(competitors, l) {
					competitors = append(competitors, l)
				}
			default:
				l.add(false)
			}
			if wantNewest(t, competitors...); len(l.catalog().ends()) != len(competitors) {
				t.Fatalf("%d lines compete, want %d", len(l.catalog().ends()), len(competitors))
			}
		}
		for _, i := range rng.Perm(len(all)) {
			if len(competitors) == 1 && all[i] != competitors[0] {
				all[i].discard()
				wantNewest(t, competitors...)
			}
		}
	}
}

func TestCostBesidePredecessorsThatHaveBooted(t *testing.T) {
	s, store, survey := surveyed(t)
	l := s.begin(1, 0, 0)
	for range 10 {
		old := l
		l = s.begin(old.origin+1, old.origin, 0)
		old.add(false).add(false)
	}
	must.OK(t, survey.Check(t.Context(), l.position()).Problem)
	store.requests = 0
	for range 20 {
		must.OK(t, survey.Check(t.Context(), l.position()).Problem)
	}
	if store.requests > 20*CheckRequests {
		t.Errorf("20 checks have made %d requests", store.requests)
	}
}
