package archive

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestCheckListsFewOfManySnapshots(t *testing.T) {
	s, store, _ := surveyed(t)
	for i := range uint64(5 * pageNames) {
		store.objects[Snapshot{At: s.at(i + 1)}.Name()] = []byte("x")
	}
	known := must.Get(s.a.Snapshots(t.Context(), s.origin))(t)
	delete(store.objects, known[0].Name())
	delete(store.objects, known[len(known)-1].Name())
	s.snapshot(6 * pageNames)
	want := must.Get(s.a.Snapshots(t.Context(), s.origin))(t)
	store.requests = 0
	got := must.Get(s.a.snapshotsAgain(t.Context(), s.origin, known))(t)
	if !slices.Equal(got, want) || store.requests != 2 {
		t.Errorf("got %d of %d snapshots with %d requests", len(got), len(want), store.requests)
	}
}

// An operator has chosen one side of a fork, and has kept the other one.
func TestCheckBesideAnOldFork(t *testing.T) {
	testenv.SkipLong(t)
	// The chosen side has two pages of short logs, and then many pages of long ones.
	const short, step = 2 * pageNames, 1000
	const end = short + 18*pageNames*step
	for name, c := range map[string]struct {
		change func(own, other side, chosen []Log)
		fork   bool
	}{
		"the other side goes on":          {func(_, other side, _ []Log) { other.logs(7, 8) }, true},
		"the other side repeats an entry": {func(_, other side, _ []Log) { other.logs(6, 8) }, true},
		"the other side writes a backlog": {func(_, other side, _ []Log) { other.logs(7, short) }, true},
		"the other side goes on after a gap": {func(_, other side, _ []Log) {
			other.logs(10, 11)
			other.snapshot(11)
		}, true},
		"the other side is deleted": {func(_, other side, _ []Log) {
			c := other.catalog()
			must.Get(c.Discard(other.t.Context(), c.windows()[0]))(other.t)
		}, false},
		"the chosen position is merged": {func(own, _ side, chosen []Log) {
			must.OK(own.t, own.a.Merge(own.t.Context(), &Window{Logs: chosen}))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			own, store, survey := surveyed(t)
			other := own
			other.name = "other"
			other.shared = 5
			chosen := own.logs(1, 5, 9, 12, 15)[2:]
			own.snapshot(2)
			// A spare log spans the end of the other side.
			own.logs(6, 9)
			other.logs(5, 7)
			must.Get(own.catalog().Prefer(t.Context(), own.at(15)))(t)
			own.oldLogs(store, 15, short)
			for i := uint64(short); i < end; i += step {
				store.objects[Log{From: own.at(i), To: own.at(i + step)}.Name()] = []byte("x")
			}
			own.snapshot(end)
			must.OK(t, survey.Check(t.Context(), own.at(end)).Problem)

			own.logs(end, end+5)
			own.snapshot(end + 2)
			v := survey.Check(t.Context(), own.at(end+5))
			if v.Problem != nil || v.Requests > 15 || len(v.Window.Snapshots) != 3 || v.Window.First() != 1 {
				t.Fatalf("got %+v", v)
			}

			if v := survey.Check(t.Context(), own.at(end+5)); v.Problem != nil || v.Requests > 15 {
				t.Fatalf("the next check: got %+v", v)
			}

			c.change(own, other, chosen)
			got := survey.Check(t.Context(), own.at(end+5))
			if got.Fork != c.fork || (got.Problem != nil) != c.fork {
				t.Errorf("got %+v", got)
			}
		})
	}
}
