package archive

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http/httptrace"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// pagedStore is a bucket in memory that counts requests as S3 does.
type pagedStore struct {
	mu       sync.Mutex
	objects  map[string][]byte // nil for a delete marker
	requests int
	page     time.Duration // that a page takes
}

func (m *pagedStore) request(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	f()
}

func (m *pagedStore) Put(_ context.Context, name string, data io.Reader, _ int64) error {
	object, err := io.ReadAll(data)
	m.request(func() { m.objects[name] = object })
	return err
}

func (m *pagedStore) Get(_ context.Context, name string) (io.ReadCloser, error) {
	var object []byte
	if m.request(func() { object = m.objects[name] }); object == nil {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(object)), nil
}

func (m *pagedStore) Delete(_ context.Context, name string) error {
	m.request(func() { m.objects[name] = nil })
	return nil
}

func (m *pagedStore) List(ctx context.Context, folder, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		sent := func() {}
		if trace := httptrace.ContextClientTrace(ctx); trace != nil {
			sent = trace.WroteHeaders
		}
		sent()
		sizes := map[string]int64{}
		m.request(func() {
			for name, object := range m.objects {
				if rest, ok := strings.CutPrefix(name, folder); ok && name > after {
					sizes[folder+strings.SplitAfter(rest, "/")[0]] += int64(len(object))
				}
			}
		})
		for i, name := range slices.Sorted(maps.Keys(sizes)) {
			if i%1000 == 0 && i > 0 {
				m.request(sent)
				<-time.After(m.page)
			}
			if sizes[name] > 0 && !yield(Object{name, sizes[name]}, nil) {
				return
			}
		}
	}
}

// surveyed returns a side in a bucket, and a survey of that.
func surveyed(t *testing.T) (side, *pagedStore, *Survey) {
	store := &pagedStore{objects: map[string][]byte{}}
	s := side{t: t, a: &Archive{Store: store, Location: "bucket"}, origin: 7}
	survey := &Survey{Archive: s.a, Wait: 15 * time.Second}
	t.Cleanup(survey.Close)
	return s, store, survey
}

// successor returns a cluster that was restored from s an hour later.
func (s side) successor() side {
	s.origin, s.parent, s.shift = s.origin+1, s.origin, s.shift+time.Hour
	s.logs(1, 5)
	s.snapshot(2)
	return s
}

// oldLogs adds logs of one entry each, which can be listed but not read.
func (s side) oldLogs(store *pagedStore, from, to uint64) (names []string) {
	for i := from; i < to; i++ {
		names = append(names, Log{From: s.at(i), To: s.at(i + 1)}.Name())
		store.objects[names[len(names)-1]] = []byte("x")
	}
	return names
}

func TestVerdict(t *testing.T) {
	type objects = map[string][]byte
	for name, c := range map[string]struct {
		mistake func(s side, o objects, logs []Log, b Snapshot)
		want    string
		lost    bool
	}{
		"emptied":          {func(_ side, o objects, _ []Log, _ Snapshot) { clear(o) }, "nothing of this cluster", true},
		"no snapshot":      {func(_ side, o objects, _ []Log, b Snapshot) { delete(o, b.Name()) }, "lacks the snapshot", true},
		"no middle log":    {func(_ side, o objects, l []Log, _ Snapshot) { delete(o, l[1].Name()) }, "some entries", true},
		"no last log":      {func(_ side, o objects, l []Log, _ Snapshot) { delete(o, l[2].Name()) }, "lacks the newest writes", true},
		"damaged snapshot": {func(_ side, o objects, _ []Log, b Snapshot) { o[b.Name()][len(o[b.Name()])-1]++ }, "is damaged", true},
		"damaged middle":   {func(_ side, o objects, l []Log, _ Snapshot) { o[l[1].Name()][0]++ }, "is damaged", true},
		"damaged last":     {func(_ side, o objects, l []Log, _ Snapshot) { o[l[2].Name()][0]++ }, "is damaged", true},
		"successor":        {func(s side, _ objects, _ []Log, _ Snapshot) { s.successor() }, "another cluster has written", false},
		"stranger":         {func(s side, _ objects, _ []Log, _ Snapshot) { s.origin = 50; s.successor() }, "several clusters", false},
		"fork":             {func(s side, _ objects, _ []Log, _ Snapshot) { s.name, s.shared = "b", 5; s.logs(5, 7) }, "has a fork", false},
		"new key":          {func(s side, _ objects, _ []Log, _ Snapshot) { s.a.Recipients = 1 }, "--backup-recipients", false},
		"logs for another key": {func(s side, _ objects, _ []Log, b Snapshot) {
			must.OK(s.t, (&Archive{Store: s.a.Store, Recipients: 1}).NoteRecipients(s.t.Context(), b, 9))
		}, "--backup-recipients", false},
	} {
		t.Run(name, func(t *testing.T) {
			s, store, survey := surveyed(t)
			logs, b := s.logs(1, 5, 9, 20), s.snapshot(3)
			must.OK(t, survey.Check(t.Context(), s.at(20)).Problem)
			c.mistake(s, store.objects, logs, b)
			for range 3 {
				v := survey.Check(t.Context(), s.at(20))
				if wantError(t, v.Problem, c.want); (v.Lost != nil) != c.lost {
					t.Errorf("lost: %v", v.Lost)
				}
			}
			if s.snapshot(20); c.lost {
				must.OK(t, survey.Check(t.Context(), s.at(20)).Problem)
			}
		})
	}
}

// The cost does not grow with earlier clusters or old logs, and yet changes among those are found.
func TestVerdictOfALargeArchive(t *testing.T) {
	testenv.SkipLong(t)
	s, store, survey := surveyed(t)
	for range 20 {
		s = s.successor()
	}
	old := s.oldLogs(store, 5, 8000)
	s.logs(8000, 8010, 8020, 8030)
	s.snapshot(8005)
	check := func(times int) (v Verdict) {
		for range times {
			v = survey.Check(t.Context(), s.at(8030))
		}
		return v
	}
	if v := check(1); v.Problem != nil || v.Window.Snapshots[0].At != s.at(2) {
		t.Fatalf("got %+v", v)
	}
	store.requests = 0
	if v := check(30); store.requests > 30*CheckRequests || v.Problem != nil || v.Window.Snapshots[0].At != s.at(2) {
		t.Errorf("30 checks have made %d requests: %+v", store.requests, v)
	}
	delete(store.objects, old[100])
	if v := check(15); v.Problem != nil || v.Window.Snapshots[0].At != s.at(8005) {
		t.Errorf("after the loss of an old log: %+v", v)
	}
	must.OK(t, s.a.NoteAlive(t.Context(), s.origin-5, s.origin-4))
	wantError(t, check(1).Problem, "several clusters")
}

func TestDeleteMarkersCount(t *testing.T) {
	s, store, survey := surveyed(t)
	for _, name := range s.oldLogs(store, 1, 12_000) {
		must.OK(t, store.Delete(t.Context(), name))
	}
	s.snapshot(12_000)
	store.requests = 0
	for range 20 {
		must.OK(t, survey.Check(t.Context(), s.at(12_000)).Problem)
	}
	if store.requests > 20*CheckRequests {
		t.Errorf("20 checks have made %d requests", store.requests)
	}
}

func TestSlowListingDelaysNoVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store, survey := surveyed(t)
		s.oldLogs(store, 1, 5000)
		s.snapshot(5000)
		store.page = 20 * time.Second
		for i := range 10 {
			began := time.Now()
			if must.OK(t, survey.Check(t.Context(), s.at(5000)).Problem); i > 0 && time.Since(began) > survey.Wait {
				t.Errorf("check %d has taken %v", i, time.Since(began))
			}
		}
	})
}

func TestClusterOutlivesItsSuccessor(t *testing.T) {
	first, _, survey := surveyed(t)
	production := first.successor()
	staging := production.successor()
	if v := survey.Check(t.Context(), production.at(5)); !slices.Equal(v.Successors, []uint64{staging.origin}) {
		t.Fatalf("got %+v", v)
	}
	must.OK(t, first.a.NoteAlive(t.Context(), production.origin, staging.origin))
	_, err := first.choose(Target{})
	wantError(t, err, production.at(5).String(), staging.at(5).String())
	staging.discard()
	must.OK(t, survey.Check(t.Context(), production.at(5)).Problem)
}

func (s side) discard() {
	c := s.catalog()
	_, err := c.Discard(s.t.Context(), c.cluster(s.origin).last())
	must.OK(s.t, err)
}

func TestDeletionKeepsTheNewestState(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3}, {3, 2, 1, 0}, {1, 3, 0, 2}, {2, 1, 3, 0}} {
		a := newSide(t).successor()
		b := a.successor()
		empty, again := b, b
		empty.origin, again.shift = 50, b.shift+time.Hour
		all := []side{a, b, empty.successor(), again.successor()}
		newest := all[3].successor()
		for _, i := range order {
			all[i].discard()
			newest.want(Target{}, 2, 5)
		}
		_, err := a.a.LoadWhole(t.Context())
		must.OK(t, err)
	}
}

func TestVerdictOnALargeSnapshotWithoutItsEnd(t *testing.T) {
	s, noise := newSide(t), make([]byte, 3*smallSnapshot)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	b := Snapshot{At: s.at(2)}
	must.OK(t, s.a.WriteSnapshot(t.Context(), b, int64(len(noise)), bytes.NewReader(noise)))
	must.OK(t, (&Survey{Archive: s.a}).Check(t.Context(), b.At).Problem)
	must.OK(t, os.Truncate(s.path(b.Name()), 2*smallSnapshot))
	wantError(t, (&Survey{Archive: s.a}).Check(t.Context(), b.At).Lost, "its end is missing")
}

func TestLogsAreReadAgainUnderWrites(t *testing.T) {
	s, store, survey := surveyed(t)
	first := s.logs(1, 3, 4, 5)[0]
	s.snapshot(2)
	for end := uint64(6); end < 30; end++ {
		if s.logs(end-1, end); end == 12 {
			store.objects[first.Name()][0]++
		}
		if survey.Check(t.Context(), s.at(end)).Lost != nil {
			return
		}
	}
	t.Error("the damage is not found")
}

func TestCostBesideALargeStranger(t *testing.T) {
	testenv.SkipLong(t)
	stranger, store, survey := surveyed(t)
	stranger.oldLogs(store, 1, 12_000)
	stranger.snapshot(12_000)
	s := side{t: t, a: stranger.a, origin: 50}.successor()
	store.requests = 0
	for range 20 {
		wantError(t, survey.Check(t.Context(), s.at(5)).Problem, "several clusters")
	}
	if store.requests > 21*CheckRequests {
		t.Errorf("20 checks have made %d requests", store.requests)
	}
}
