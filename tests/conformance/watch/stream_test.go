// Package watch tests watch streams.
package watch

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMain(m *testing.M) { target.Main(m) }

var (
	all  = []byte("\x00")
	k    = []byte("k")
	kEnd = []byte("l")
)

// texts writes events shortly, separated by commas.
func texts(evs []*mvccpb.Event) string {
	var b []string
	for _, e := range evs {
		b = append(b, target.EventText(e))
	}
	return strings.Join(b, ", ")
}

// Each create is answered once, in order, with the next free id, no events, and the store's
// revision.
func TestCreatedAnswers(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	rev := r.Set("k", "")
	s := r.Stream()
	for range 20 {
		s.SendCreate(&pb.WatchCreateRequest{Key: k, StartRevision: rev})
	}
	next, events := int64(0), 0
	for next < 20 || events < 20 {
		m := s.Next()
		if !m.Created {
			if m.WatchId >= next {
				t.Fatalf("events of watcher %d before its created answer", m.WatchId)
			}
			events += len(m.Events)
			continue
		}
		if m.WatchId != next || m.Canceled || len(m.Events) != 0 || m.Header.GetRevision() != rev || m.Header.MemberId == 0 {
			t.Fatalf("answer to create %d: %v", next, m)
		}
		next++
	}
}

// A client may choose ids; one in use is refused and harms neither the watcher that has it nor the
// stream.
func TestChosenIDs(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	s := r.Stream()
	if m := s.Create(&pb.WatchCreateRequest{Key: k, WatchId: 7}); m.WatchId != 7 {
		t.Errorf("chose 7, got %v", m)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 7}); !m.Canceled || m.WatchId != -1 ||
		m.CancelReason != "mvcc: duplicate watch ID provided on the WatchStream" {
		t.Errorf("the second 7: %v", m)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("y"), WatchId: math.MaxInt64}); m.WatchId != math.MaxInt64 {
		t.Errorf("chose the largest, got %v", m)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("z")}); m.WatchId != 0 {
		t.Errorf("the first id of the server is %d, want 0", m.WatchId)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("z"), WatchId: 1}); m.WatchId != 1 {
		t.Errorf("chose 1, got %v", m)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("z")}); m.WatchId != 2 {
		t.Errorf("the next id of the server is %d, want 2 because 1 is in use", m.WatchId)
	}
	r.Set("k", "1")
	s.Events(7, 1)
	r.Set("y", "1")
	s.Events(math.MaxInt64, 1)
	// Ids are of the stream.
	if m := r.Stream().Create(&pb.WatchCreateRequest{Key: k, WatchId: 7}); m.Canceled || m.WatchId != 7 {
		t.Errorf("7 on another stream: %v", m)
	}
}

// A cancel is answered, ends that watcher alone, and frees its id; one of an unknown id is ignored.
func TestCancelOneOfMany(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	s := r.Stream()
	for range 3 {
		s.Create(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd})
	}
	rev := r.Set("k1", "")
	seen := map[int64]int{}
	for range 3 {
		m := s.Next()
		seen[m.WatchId] += len(m.Events)
	}
	if len(seen) != 3 {
		t.Fatalf("events per watcher %v", seen)
	}
	s.SendCancel(99)
	s.SendCancel(1)
	if m := s.Next(); !m.Canceled || m.WatchId != 1 || m.Created || m.CancelReason != "" || m.CompactRevision != 0 || m.Header.Revision != rev {
		t.Errorf("answer to cancel: %v", m)
	}
	s.SendCancel(1) // no longer there
	r.Set("k2", "")
	seen = map[int64]int{}
	for range 2 {
		m := s.Next()
		seen[m.WatchId] += len(m.Events)
	}
	if seen[0] != 1 || seen[2] != 1 {
		t.Errorf("after the cancel events went to %v", seen)
	}
	if m := s.Create(&pb.WatchCreateRequest{Key: []byte("x"), WatchId: 1}); m.WatchId != 1 || m.Canceled {
		t.Errorf("the freed id: %v", m)
	}
	r.Set("x", "")
	s.Events(1, 1)
}

// A watch starts after now, at a past revision, or at a future one before which nothing is
// delivered.
func TestStartRevision(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for i := range 5 {
		r.Set("k", fmt.Sprint(i)) // revisions 2..6
	}
	s := r.Stream()
	now := s.Create(&pb.WatchCreateRequest{Key: k}).WatchId
	if m := s.Maybe(300 * time.Millisecond); m != nil {
		t.Errorf("a watch from now got history: %v", m)
	}
	first := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 1}).WatchId
	if got := texts(s.Events(first, 5)); got != "PUT k=0@2, PUT k=1@3, PUT k=2@4, PUT k=3@5, PUT k=4@6" {
		t.Errorf("from 1: %s", got)
	}
	past := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 5}).WatchId
	if got := texts(s.Events(past, 2)); got != "PUT k=3@5, PUT k=4@6" {
		t.Errorf("from 5: %s", got)
	}
	next := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 7}).WatchId
	future := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 9}).WatchId
	never := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: math.MaxInt64}).WatchId
	got := map[int64]string{}
	collect := func(n int) {
		for range n {
			m := s.Next()
			got[m.WatchId] += texts(m.Events) + ";"
		}
	}
	r.Set("k", "a")
	collect(4)
	r.Set("k", "b")
	collect(4)
	r.Set("k", "c")
	collect(5)
	whole := "PUT k=a@7;PUT k=b@8;PUT k=c@9;"
	for id, want := range map[int64]string{now: whole, first: whole, past: whole, next: whole, future: "PUT k=c@9;", never: ""} {
		if got[id] != want {
			t.Errorf("watcher %d: %s, want %s", id, got[id], want)
		}
	}
}

// A watch from before the compacted revision is created, then cancelled with that revision; one
// from it is served.
func TestStartCompacted(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	for i := range 5 {
		r.Set("k", fmt.Sprint(i)) // revisions 2..6
	}
	r.CompactTo(4)
	s := r.Stream()
	m := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 3})
	if m.Canceled || m.WatchId != 0 {
		t.Fatalf("created answer: %v", m)
	}
	if m := s.Next(); !m.Canceled || m.Created || m.WatchId != 0 || m.CompactRevision != 4 || len(m.Events) != 0 {
		t.Errorf("cancelled answer: %v", m)
	}
	s = r.Stream()
	id := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 4}).WatchId
	if got := texts(s.Events(id, 3)); got != "PUT k=2@4, PUT k=3@5, PUT k=4@6" {
		t.Errorf("from the compacted revision: %s", got)
	}
}

// A negative start revision is refused at creation, and the stream lives on.
func TestStartNegative(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	r.Set("k", "")
	s := r.Stream()
	for _, rev := range []int64{-1, -100, math.MinInt64} {
		m := s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: rev})
		if !m.Canceled || m.WatchId != -1 || m.CancelReason == "" || len(m.Events) != 0 {
			t.Errorf("from %d: %v", rev, m)
		}
	}
	id := s.Create(&pb.WatchCreateRequest{Key: k}).WatchId
	rev := r.Set("k", "1")
	if got := texts(s.Events(id, 1)); got != fmt.Sprintf("PUT k=1@%d", rev) {
		t.Errorf("next watcher: %s", got)
	}
}

// Each form of key and range_end watches the keys it should.
func TestRanges(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	keys := []string{"\x00", "a", "a\x00", "ab", "b", "c", "\xff", "\xff\xff"}
	for _, k := range keys {
		r.Set(k, "")
	}
	for _, x := range []struct{ name, key, end, want string }{
		{"one key", "a", "", "a"},
		{"half open", "a", "b", "a|a\x00|ab"},
		{"prefix of 0xff", "\xff", "\x00", "\xff|\xff\xff"},
		{"from key", "b", "\x00", "b|c|\xff|\xff\xff"},
		{"all", "\x00", "\x00", strings.Join(keys, "|")},
		{"no key at all", "", "\x00", strings.Join(keys, "|")},
		{"no key and no end", "", "", "\x00"},
	} {
		t.Run(x.name, func(t *testing.T) {
			for _, replay := range []bool{true, false} {
				r := r.In(t)
				s := r.Stream()
				req := &pb.WatchCreateRequest{Key: []byte(x.key), RangeEnd: []byte(x.end)}
				if replay {
					req.StartRevision = 1
				}
				id := s.Create(req).WatchId
				if !replay {
					for _, k := range keys {
						r.Set(k, "")
					}
				}
				n := strings.Count(x.want, "|") + 1
				var got []string
				for len(got) < n {
					m := s.Next()
					if m.WatchId != id {
						t.Fatalf("answer of another watcher: %v", m)
					}
					for _, e := range m.Events {
						got = append(got, string(e.Kv.Key))
					}
				}
				got = got[:n] // history also holds the puts of the subtests before
				if strings.Join(got, "|") != x.want {
					t.Errorf("replay %v: %q, want %q", replay, strings.Join(got, "|"), x.want)
				}
			}
		})
	}
	s := r.Stream()
	for _, end := range []string{"b", "a", "a\x00"} {
		if m := s.Create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte(end)}); !m.Canceled || m.WatchId != -1 ||
			m.CancelReason != "mvcc: watcher range is empty" {
			t.Errorf("[b,%q): %v", end, m)
		}
	}
}

// A put event holds the whole pair, a delete event only key and revision; prev_kv holds the pair
// before if asked for.
func TestEventContent(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	s, p := r.Stream(), r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k})
	p.Create(&pb.WatchCreateRequest{Key: k, PrevKv: true})
	id := r.Grant(0, 60)
	first := r.Set("k", "1")
	second := r.SetLease("k", "2", id)
	_, third := r.Del("k", "")
	fourth := r.Set("k", "")
	plain, prev := s.Events(0, 4), p.Events(0, 4)
	want := []*mvccpb.KeyValue{
		{Key: k, Value: []byte("1"), CreateRevision: first, ModRevision: first, Version: 1},
		{Key: k, Value: []byte("2"), CreateRevision: first, ModRevision: second, Version: 2, Lease: id},
		{Key: k, ModRevision: third},
		{Key: k, CreateRevision: fourth, ModRevision: fourth, Version: 1},
	}
	before := []*mvccpb.KeyValue{nil, want[0], want[1], nil}
	for i := range want {
		for _, e := range []*mvccpb.Event{plain[i], prev[i]} {
			if e.Kv.String() != want[i].String() || (e.Type == mvccpb.Event_DELETE) != (i == 2) {
				t.Errorf("event %d: %v, want %v", i, e, want[i])
			}
		}
		if plain[i].PrevKv != nil {
			t.Errorf("event %d has a previous pair not asked for", i)
		}
		if prev[i].PrevKv.String() != before[i].String() {
			t.Errorf("event %d: previous pair %v, want %v", i, prev[i].PrevKv, before[i])
		}
	}
	// The same from history, and without the previous pair once it is compacted away.
	h := r.Stream()
	h.Create(&pb.WatchCreateRequest{Key: k, PrevKv: true, StartRevision: first})
	for i, e := range h.Events(0, 4) {
		if e.Kv.String() != want[i].String() || e.PrevKv.String() != before[i].String() {
			t.Errorf("from history, event %d: %v", i, e)
		}
	}
	r.CompactTo(third)
	h = r.Stream()
	h.Create(&pb.WatchCreateRequest{Key: k, PrevKv: true, StartRevision: third})
	for i, e := range h.Events(0, 2) {
		if e.Kv.String() != want[i+2].String() || e.PrevKv != nil {
			t.Errorf("after compaction, event %d: %v", i, e)
		}
	}
}

// Filters drop puts or deletes, also from history; what is filtered away sends nothing.
func TestFilters(t *testing.T) {
	t.Parallel()
	const (
		noPut = pb.WatchCreateRequest_NOPUT
		noDel = pb.WatchCreateRequest_NODELETE
	)
	type filters = []pb.WatchCreateRequest_FilterType
	cases := []struct {
		name    string
		filters filters
		want    string
		live    *target.Stream
	}{
		{"none", nil, "PUT k1=@2, DELETE k1@3, PUT k2=@4, PUT k3=@5, DELETE k2@5, PUT end=@6", nil},
		{"no puts", filters{noPut}, "DELETE k1@3, DELETE k2@5", nil},
		{"no deletes", filters{noDel}, "PUT k1=@2, PUT k2=@4, PUT k3=@5, PUT end=@6", nil},
		{"neither", filters{noPut, noDel}, "", nil},
	}
	r := target.Single(t).Raw(t)
	for i, x := range cases {
		cases[i].live = r.Stream()
		cases[i].live.Create(&pb.WatchCreateRequest{Key: all, RangeEnd: all, Filters: x.filters})
	}
	r.Set("k1", "")
	r.Del("k1", "")
	r.Set("k2", "")
	r.Do(target.Then(target.OpPut("k3", ""), target.OpDel("k2", "")))
	r.Set("end", "")
	for _, x := range cases {
		old := r.Stream()
		old.Create(&pb.WatchCreateRequest{Key: all, RangeEnd: all, Filters: x.filters, StartRevision: 1})
		n := 0
		if x.want != "" {
			n = strings.Count(x.want, ",") + 1
		}
		for name, s := range map[string]*target.Stream{"live": x.live, "from history": old} {
			if got := texts(s.Events(0, n)); got != x.want {
				t.Errorf("%s, %s: %s, want %s", x.name, name, got, x.want)
			}
			if m := s.Maybe(200 * time.Millisecond); m != nil {
				t.Errorf("%s, %s: one more answer %v", x.name, name, m)
			}
		}
	}
}

// All events of a revision come whole in one answer, live and from history, in the order of the
// transaction.
func TestTxnIsOneAnswer(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	live := r.Stream()
	live.Create(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd})
	const rounds, keys = 30, 40
	for range rounds {
		var ops []*pb.RequestOp
		for j := range keys {
			ops = append(ops, target.OpPut(fmt.Sprintf("k%02d", keys-j), ""))
		}
		r.Do(target.Then(ops...))
	}
	r.Del("k", "l")
	old := r.Stream()
	old.Create(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd, StartRevision: 1})
	for name, s := range map[string]*target.Stream{"live": live, "from history": old} {
		per := map[int64][]string{}
		n, last := 0, int64(0)
		for n < (rounds+1)*keys {
			m := s.Next()
			inThis := map[int64]bool{}
			for _, e := range m.Events {
				rev := e.Kv.ModRevision
				if !inThis[rev] && per[rev] != nil {
					t.Fatalf("%s: revision %d came in two answers", name, rev)
				}
				if rev < last {
					t.Fatalf("%s: revision %d after %d", name, rev, last)
				}
				inThis[rev], last = true, rev
				per[rev] = append(per[rev], string(e.Kv.Key))
				n++
			}
		}
		for rev, got := range per {
			if len(got) != keys {
				t.Errorf("%s: revision %d has %d events, want %d", name, rev, len(got), keys)
			}
			first, end := "k40", "k01"
			if rev == last {
				first, end = "k01", "k40" // the delete goes in key order
			}
			if got[0] != first || got[len(got)-1] != end {
				t.Errorf("%s: revision %d runs from %s to %s, want %s to %s", name, rev, got[0], got[len(got)-1], first, end)
			}
		}
	}
}

// A large answer comes in fragments when the watcher asks for it, and whole otherwise.
func TestFragments(t *testing.T) {
	t.Parallel()
	r := target.Single(t, "--max-request-bytes", "300000").Raw(t)
	const n = 10
	for i := range n {
		r.Set(fmt.Sprint("k", i), strings.Repeat("v", 200_000))
	}
	rev := r.Set("k", "end")
	s := r.Stream()
	id := s.Create(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd, StartRevision: 2, Fragment: true}).WatchId
	var got []*mvccpb.Event
	parts := 0
	for len(got) < n+1 {
		m := s.Next()
		if m.WatchId != id || m.Header.Revision != rev {
			t.Fatalf("part %d: watcher %d, revision %d", parts, m.WatchId, m.Header.Revision)
		}
		got = append(got, m.Events...)
		parts++
		if last := len(got) == n+1; m.Fragment == last {
			t.Errorf("part %d is marked fragment %v with %d of %d events", parts, m.Fragment, len(got), n+1)
		}
	}
	if parts < 2 {
		t.Errorf("%d parts, want several", parts)
	}
	for i, e := range got {
		if e.Kv.ModRevision != int64(i+2) {
			t.Errorf("event %d at revision %d", i, e.Kv.ModRevision)
		}
	}
	s = r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd, StartRevision: 2})
	if m := s.Next(); m.Fragment || len(m.Events) != n+1 {
		t.Errorf("without fragments: marked %v with %d events", m.Fragment, len(m.Events))
	}
	// A small answer is never marked.
	s = r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: rev, Fragment: true})
	if m := s.Next(); m.Fragment || len(m.Events) != 1 {
		t.Errorf("small answer: %v", m)
	}
}

// A stream of many watchers delivers each its own events, once and in order.
func TestManyWatchersOneStream(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	const n, rounds = 500, 3
	s := r.Stream()
	for i := range n {
		s.SendCreate(&pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%d", i), WatchId: int64(i + 1)})
	}
	for i := range n {
		if m := s.Next(); !m.Created || m.WatchId != int64(i+1) {
			t.Fatalf("answer %d: %v", i, m)
		}
	}
	all := s2(r)
	for range rounds {
		for i := 0; i < n; i += 100 {
			var ops []*pb.RequestOp
			for j := range 100 {
				ops = append(ops, target.OpPut(fmt.Sprint("k", i+j), ""))
			}
			r.Do(target.Then(ops...))
		}
	}
	seen := map[int64]int64{}
	for range n * rounds {
		m := s.Next()
		if len(m.Events) != 1 || string(m.Events[0].Kv.Key) != fmt.Sprint("k", m.WatchId-1) {
			t.Fatalf("watcher %d got %v", m.WatchId, m.Events)
		}
		seen[m.WatchId]++
		if v := m.Events[0].Kv.Version; v != seen[m.WatchId] {
			t.Fatalf("watcher %d: version %d as event %d", m.WatchId, v, seen[m.WatchId])
		}
	}
	all.Events(0, n*rounds)
}

// s2 opens a stream with one watcher of everything.
func s2(r *target.Raw) *target.Stream {
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: all, RangeEnd: all})
	return s
}

// A stream that its client closes ends, and its watchers with it; other streams go on.
func TestStreamEnd(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	a, b := s2(r), s2(r)
	a.Cancel()
	if err := a.End(5 * time.Second); status.Code(err) != codes.Canceled {
		t.Errorf("stream ended with %v, want Canceled", err)
	}
	c := s2(r)
	c.CloseSend()
	r.Set("k", "")
	b.Events(0, 1)
}
