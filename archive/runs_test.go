package archive

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// noFolding makes a listing hold every log. Such a listing is the model for one with runs.
var noFolding = folding{tail: math.MaxInt32 / 2}

// randomArchive writes histories with the irregularities that leaders and operators cause.
type randomArchive struct {
	*rand.Rand
	side
	store *pagedStore
	sizes folding
	last  uint64 // the highest index
}

func newRandomArchive(t *testing.T, rng *rand.Rand) *randomArchive {
	s, store, _ := surveyed(t)
	r := &randomArchive{Rand: rng, side: s, store: store}
	r.sizes = folding{tail: 1 + r.IntN(5), run: 2 + r.Int32N(8)}
	ends := r.history(s, 1, 50)
	if r.IntN(3) == 0 {
		s.name = "other side"
		s.shared = ends[r.IntN(len(ends))]
		r.history(s, s.shared, 1+r.IntN(25))
	}
	if r.IntN(4) == 0 {
		r.history(r.successor(), 5, 15)
	}
	for _, stray := range []string{"log/README", "log/00000000000000000020-copy", "log/x/y", "base/.tmp"} {
		store.objects[fmt.Sprintf("%016x/%s", s.origin, stray)] = []byte("stray")
	}
	return r
}

// history writes about count logs after an index, and returns their ends.
func (r *randomArchive) history(s side, from uint64, count int) []uint64 {
	ends := []uint64{from}
	for range count {
		to := from + 1 + r.Uint64N(3)
		switch r.IntN(50) {
		case 0: // a gap
		case 1: // a leader begins a window
			r.write(s, Position{Origin: s.origin, Index: from}, to)
		case 2: // an earlier leader has written less
			r.write(s, s.at(from), to)
			to++
			r.write(s, s.at(from), to)
		case 3: // a log repeats entries, possibly many
			r.write(s, s.at(from-min(from-1, r.Uint64N(30))), to)
		case 4, 5, 6: // a merge has left its parts
			r.write(s, s.at(from), to)
			r.write(s, s.at(ends[max(len(ends)-2-r.IntN(4), 0)]), to)
		case 7: // a clock jumps
			s.shift += time.Duration(r.IntN(400)-200) * time.Second
			fallthrough
		default:
			r.write(s, s.at(from), to)
		}
		if r.IntN(8) == 0 {
			s.snapshot(to - r.Uint64N(to-from))
		}
		from = to
		ends = append(ends, to)
		r.last = max(r.last, to)
	}
	return ends
}

// write writes a log in which only some entries have a time.
func (r *randomArchive) write(s side, from Position, to uint64) {
	h := Header{From: from}
	var entries []*raftpb.Entry
	for index := from.Index + 1; index <= to; index++ {
		entries = append(entries, s.entry(index))
		if index%11 < 6 {
			h.Marks = append(h.Marks, Mark{index, s.time(index).UnixMilli()})
		}
	}
	l, object, err := s.a.EncodeLog(h, entries)
	must.OK(s.t, err)
	r.store.objects[l.Name()] = object
}

// open returns a copy of the archive, and its catalog.
func (r *randomArchive) open(sizes folding) *Catalog {
	a := &Archive{Store: &pagedStore{objects: maps.Clone(r.store.objects)}, Location: "bucket", folding: sizes}
	return must.Get(a.Load(r.t.Context()))(r.t)
}

// eachRandomArchive calls f with many archives, and checks that a good part of their logs is in runs.
func eachRandomArchive(t *testing.T, f func(r *randomArchive)) {
	seed := testenv.SeedOr(t, 0)
	var all, folded int32
	for round := range testenv.SeedsUntil(t, 40, "a fifth of the logs in runs", func() bool { return folded >= all/5 }) {
		r := newRandomArchive(t, rand.New(rand.NewPCG(seed, uint64(round))))
		for _, w := range r.open(r.sizes).windows() {
			for _, l := range w.Logs {
				all += l.objects()
				folded += l.run.objects
			}
		}
		f(r)
		if t.Failed() {
			t.Fatalf("in round %d, with %+v", round, r.sizes)
		}
	}
}

func deletedNames(c *Catalog) (names []string) {
	for name, object := range c.Store.(*pagedStore).objects {
		if object == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func allLogs(t testing.TB, c *Catalog, w *Window) (logs []Log) {
	for l, err := range c.Logs(t.Context(), w, 0, math.MaxUint64) {
		must.OK(t, err)
		logs = append(logs, l)
	}
	return logs
}

// answers returns what a catalog says of its windows and of many targets.
func (r *randomArchive) answers(c *Catalog) (all []string) {
	ctx := r.t.Context()
	for _, w := range c.windows() {
		all = append(all, fmt.Sprintln(w.First(), w.End(), w.Fork, w.Snapshots, w.LastChange(), c.lastWrite(ctx, w)))
		all = append(all, fmt.Sprint(allLogs(r.t, c, w)))
		// Without runs, a spare log that two sides share may count for only one of them.
		if !w.Fork {
			all = append(all, fmt.Sprint("size ", w.Size()))
		}
		survey := &Survey{Archive: c.Archive, Wait: time.Hour}
		v := survey.Check(ctx, w.End())
		survey.Close()
		all = append(all, fmt.Sprintln(v.Problem, v.Lost, v.Fork, v.Shared, v.Beyond))
	}
	for index := uint64(0); index < r.last+10; index += 5 {
		for _, target := range []Target{{Position: r.at(index)}, {At: r.time(index)}, {Revision: int64(index)}} {
			plan, err := c.Choose(ctx, target)
			all = append(all, fmt.Sprintln(target, slices.Index(c.windows(), plan.Window), plan.Snapshot, plan.Until, err))
		}
	}
	return all
}

func TestRunsChangeNoAnswer(t *testing.T) {
	testenv.SkipLong(t)
	eachRandomArchive(t, func(r *randomArchive) {
		got := r.answers(r.open(r.sizes))
		for i, want := range r.answers(r.open(noFolding)) {
			if got[i] != want {
				t.Errorf("got  %s\nwant %s", got[i], want)
				return
			}
		}
	})
}

// expired is the model of [Archive.Expire]. It returns the names to delete.
func (r *randomArchive) expired(snapshots []Snapshot, keep Snapshot, cutoff time.Time) (names []string) {
	for _, w := range must.Get(r.open(noFolding).Windows(r.t.Context(), Range{r.origin, 0, keep.At.Index}, snapshots))(r.t) {
		if w.Fork {
			return nil
		}
	}
	for name := range r.store.objects {
		if b, ok := parseSnapshot(Object{Name: name}); ok && b.At.Origin == r.origin && b.At.Index < keep.At.Index {
			names = append(names, name)
		}
		if l, ok := parseLog(Object{Name: name}); ok && l.To.Origin == r.origin && l.To.Index < keep.At.Index {
			if l.Latest > cutoff.UnixMilli() {
				return nil
			}
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func TestRunsExpireLikeTheModel(t *testing.T) {
	testenv.SkipLong(t)
	deleted := 0
	eachRandomArchive(t, func(r *randomArchive) {
		snapshots := must.Get(r.a.Snapshots(t.Context(), r.origin))(t)
		for _, keep := range snapshots {
			cutoff := time.UnixMilli(keep.UnixMs).Add(time.Duration(r.IntN(400)-150) * time.Second)
			c := r.open(r.sizes)
			if err := c.Expire(t.Context(), snapshots, keep, cutoff); err != nil {
				wantError(t, err, "has a fork")
			}
			got := deletedNames(c)
			if want := r.expired(snapshots, keep, cutoff); !slices.Equal(got, want) {
				t.Errorf("before %v, deleted %q, want %q", keep.At, got, want)
			}
			deleted += len(got)
		}
	})
	if deleted == 0 {
		t.Error("nothing has expired")
	}
}

// ownNames is the model of [Catalog.Discard]. It returns the snapshots and logs that only w has. The
// value is false for a spare log of a fork, which a run may keep for the other side.
func ownNames(c *Catalog, w *Window) map[string]bool {
	namesOf := func(w *Window) map[string]bool {
		names := map[string]bool{}
		for _, b := range w.Snapshots {
			names[b.Name()] = true
		}
		for _, l := range w.Logs {
			names[l.Name()] = true
		}
		for _, l := range w.Spare {
			names[l.Name()] = !w.Fork
		}
		return names
	}
	own := namesOf(w)
	for _, other := range c.windows() {
		if other == w {
			continue
		}
		for name := range namesOf(other) {
			delete(own, name)
		}
	}
	return own
}

func TestRunsAreDiscardedLikeTheModel(t *testing.T) {
	testenv.SkipLong(t)
	eachRandomArchive(t, func(r *randomArchive) {
		model := r.open(noFolding)
		for i, w := range model.windows() {
			c := r.open(r.sizes)
			want := ownNames(model, w)
			count, err := c.Discard(t.Context(), c.windows()[i])
			if err != nil {
				wantError(t, err, "no other restore window")
				clear(want)
			}
			got := deletedNames(c)
			maps.DeleteFunc(want, func(name string, certain bool) bool { return !certain && !slices.Contains(got, name) })
			if count != len(got) || !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Errorf("window %d: counted %d, deleted %q, want %v", i, count, got, want)
			}
		}
	})
}

func TestMergingRunsLosesNoEntry(t *testing.T) {
	testenv.SkipLong(t)
	eachRandomArchive(t, func(r *randomArchive) {
		c := r.open(r.sizes)
		entries := func() map[Position]bool {
			all := map[Position]bool{}
			for name, object := range c.Store.(*pagedStore).objects {
				l, ok := parseLog(Object{Name: name})
				if !ok || object == nil {
					continue
				}
				for _, chunk := range must.Get(c.ReadLog(t.Context(), l, nil))(t) {
					for index := chunk.From.Index + 1; index <= chunk.Last(); index++ {
						all[chunk.At(index)] = true
					}
				}
			}
			return all
		}
		before := entries()
		for _, w := range c.windows() {
			must.OK(t, c.Merge(t.Context(), w))
			for _, l := range w.Logs {
				if l.isRun() && !w.Fork {
					// All logs are small, so the run has become one object.
					must.Get(c.ReadLog(t.Context(), l, nil))(t)
				}
			}
		}
		if !maps.Equal(entries(), before) {
			t.Error("the merge has changed the entries")
		}
	})
}

// foldedSide returns a side with a snapshot at 1, and a log for each entry up to 40.
func foldedSide(t *testing.T) (side, *pagedStore, *Survey, []Log) {
	s, store, survey := surveyed(t)
	s.a.folding = folding{tail: 2, run: 10}
	var logs []Log
	for i := uint64(1); i < 40; i++ {
		logs = append(logs, s.logs(i, i+1)...)
	}
	s.snapshot(1)
	return s, store, survey, logs
}

func TestChangedRunIsNotDeleted(t *testing.T) {
	s, _, _, _ := foldedSide(t)
	c := s.catalog()
	s.name = "other side"
	s.shared = 4
	s.logs(4, 6)
	if _, err := c.Discard(t.Context(), c.windows()[0]); !Vanished(err) {
		t.Errorf("got %v", err)
	}
	for _, name := range deletedNames(c) {
		if _, ok := parseLog(Object{Name: name}); ok {
			t.Errorf("%s is deleted", name)
		}
	}
}

func TestVerdictReadsTheLogsOfRuns(t *testing.T) {
	for length, checks := range map[int]int{1: 1, 2 * chunkEnd: 15} {
		s, store, survey, logs := foldedSide(t)
		name := logs[14].Name()
		store.objects[name] = store.objects[name][:length]
		for range checks - 1 {
			must.OK(t, survey.Check(t.Context(), s.at(40)).Problem)
		}
		wantError(t, survey.Check(t.Context(), s.at(40)).Lost, name)
	}
}

func FuzzLogName(f *testing.F) {
	name := Log{From: Position{7, 1, 0}, To: Position{7, math.MaxUint64, 0xabc}, Earliest: -1, Latest: -2}.Name()
	for i := range name {
		f.Add(name[:i])
		f.Add(name[:i] + "0" + name[i:])
		f.Add(name[:i] + "-" + name[i+1:])
		f.Add(name[:i] + "A" + name[i+1:])
	}
	f.Fuzz(func(t *testing.T, name string) {
		var want Log
		_, err := fmt.Sscanf(name, logFormat,
			&want.To.Origin, &want.To.Index, &want.To.Print, &want.From.Index, &want.From.Print, &want.Earliest, &want.Latest)
		want.From.Origin = want.To.Origin
		valid := err == nil && want.Name() == name && want.From.Index < want.To.Index
		if got, ok := parseLog(Object{Name: name}); ok != valid || ok && got != want {
			t.Errorf("%q: got %+v, %t", name, got, ok)
		}
	})
}
