package watch

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Watchers from many starts, on all members, see every revision once and in order, while others
// write.
func TestEveryRevisionOnceInOrder(t *testing.T) {
	c := target.Three(t)
	const writers, each = 6, 100
	const last = writers*each + 1
	var wg sync.WaitGroup
	for w := range writers {
		r := c.Members[w%3].Raw(t)
		wg.Go(func() {
			for i := range each {
				if _, err := r.Put(r.Ctx(), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%7)}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	type start struct {
		s    *target.Stream
		from int64
	}
	var all []start
	for i := range 18 {
		r := c.Members[i%3].Raw(t)
		from := int64(2 + i*11)
		s := r.Stream()
		s.SendCreate(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd, StartRevision: from})
		all = append(all, start{s, from})
	}
	wg.Wait()
	for i, x := range all {
		for want := x.from; want <= last; {
			m := x.s.Next()
			for _, e := range m.Events {
				if e.Kv.ModRevision != want {
					t.Fatalf("watcher %d from %d: event at %d, want %d", i, x.from, e.Kv.ModRevision, want)
				}
				if e.Kv.ModRevision > m.Header.Revision {
					t.Fatalf("event at %d under a header at %d", e.Kv.ModRevision, m.Header.Revision)
				}
				want++
			}
		}
		if m := x.s.Maybe(10 * time.Millisecond); m != nil {
			t.Errorf("watcher %d: one more answer %v", i, m)
		}
	}
}

// What a watch delivers can be read at the same member at once, at that revision. etcd may send an
// event a moment before its own serializable reads know the revision, so there the reads are
// linearizable.
func TestEventIsReadable(t *testing.T) {
	c := target.Three(t)
	w, r := c.Leader().Raw(t), c.Follower().Raw(t)
	s := s2(r)
	go func() {
		for i := range 100 {
			w.Put(w.Ctx(), &pb.PutRequest{Key: k, Value: fmt.Append(nil, i)})
		}
	}()
	for i := 0; i < 100; {
		m := s.Next()
		for _, e := range m.Events {
			g := r.List(&pb.RangeRequest{Key: k, Serializable: !target.IsEtcd(), Revision: e.Kv.ModRevision})
			if len(g.Kvs) != 1 || string(g.Kvs[0].Value) != string(e.Kv.Value) || g.Header.Revision < m.Header.Revision {
				t.Fatalf("event %s, read %v", target.EventText(e), g)
			}
			i++
		}
	}
}

// A client that stops reading for a while gets everything once it reads again, and others are not
// held up.
func TestSlowReader(t *testing.T) {
	r := target.Single(t).Raw(t)
	slow, err := r.Watch(target.Ctx(t, 30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	err = slow.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: k, RangeEnd: kEnd},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if m, err := slow.Recv(); err != nil || !m.Created {
		t.Fatal(m, err)
	}
	fast := s2(r)
	const n = 600
	v := strings.Repeat("v", 20_000)
	for i := range n {
		rev := r.Set(fmt.Sprint("k", i%5), v)
		if e := fast.Events(0, 1)[0]; e.Kv.ModRevision != rev {
			t.Fatalf("the fast reader got revision %d, want %d", e.Kv.ModRevision, rev)
		}
	}
	for want := int64(2); want < n+2; {
		m, err := slow.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range m.Events {
			if e.Kv.ModRevision != want {
				t.Fatalf("the slow reader got revision %d, want %d", e.Kv.ModRevision, want)
			}
			want++
		}
	}
}

// Watchers of one stream are not starved by large reads on the same connection.
func TestNotStarvedByReads(t *testing.T) {
	m := target.Single(t)
	r := m.Raw(t)
	for i := range 20 {
		r.Set(fmt.Sprint("big", i), strings.Repeat("v", 100_000))
	}
	s := r.Stream()
	const watchers = 300
	for i := range watchers {
		s.SendCreate(&pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%d", i)})
	}
	for range watchers {
		s.Next()
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				r.Range(ctx, &pb.RangeRequest{Key: []byte("big"), RangeEnd: []byte("bih")})
			}
		})
	}
	w := m.Raw(t) // another connection
	const rounds = 5
	got := map[int64]int{}
	slowest := time.Duration(0)
	for range rounds {
		begin := time.Now()
		for i := 0; i < watchers; i += 100 {
			var ops []*pb.RequestOp
			for j := range 100 {
				ops = append(ops, target.OpPut(fmt.Sprint("k", i+j), ""))
			}
			w.Do(target.Then(ops...))
		}
		for range watchers {
			m := s.Next()
			got[m.WatchId] += len(m.Events)
		}
		slowest = max(slowest, time.Since(begin))
	}
	stop()
	wg.Wait()
	for id, n := range got {
		if n != rounds {
			t.Errorf("watcher %d got %d events, want %d", id, n, rounds)
		}
	}
	if slowest > 5*time.Second {
		t.Errorf("a round of events took %v", slowest)
	}
}

// A watcher that is up to date goes on over compactions, and misses nothing.
func TestSurvivesCompaction(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	s := r.Stream()
	id := s.Create(&pb.WatchCreateRequest{Key: k, PrevKv: true}).WatchId
	quiet := s.Create(&pb.WatchCreateRequest{Key: []byte("quiet")}).WatchId
	for i := range 20 {
		rev := r.Set("k", fmt.Sprint(i))
		if e := s.Events(id, 1)[0]; e.Kv.ModRevision != rev || (e.PrevKv == nil) != (i == 0) {
			t.Fatalf("event %v, want revision %d", e, rev)
		}
		r.CompactTo(rev)
	}
	r.Set("quiet", "")
	s.Events(quiet, 1)
}

// A watch of history that compaction overtakes is either served or told so; it never skips a
// revision in silence.
func TestHistoryRacesCompaction(t *testing.T) {
	r := target.Single(t).Raw(t)
	const n = 3000
	for i := 0; i < n; i += 100 {
		var wg sync.WaitGroup
		for j := range 4 {
			wg.Go(func() {
				for range 25 {
					r.Put(r.Ctx(), &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", j)})
				}
			})
		}
		wg.Wait()
	}
	last := r.Rev()
	s := r.Stream()
	for range 10 {
		s.SendCreate(&pb.WatchCreateRequest{Key: k, RangeEnd: kEnd, StartRevision: 2})
	}
	go r.CompactErr(last-10, false)
	next, open := map[int64]int64{}, 10
	for open > 0 {
		m := s.Next()
		if m.Created {
			continue
		}
		if m.Canceled {
			if m.CompactRevision != last-10 {
				t.Errorf("cancelled with compacted revision %d, want %d", m.CompactRevision, last-10)
			}
			open--
			continue
		}
		for _, e := range m.Events {
			if next[m.WatchId] == 0 {
				next[m.WatchId] = 2
			}
			if e.Kv.ModRevision != next[m.WatchId] {
				t.Fatalf("watcher %d: revision %d, want %d", m.WatchId, e.Kv.ModRevision, next[m.WatchId])
			}
			next[m.WatchId]++
			if e.Kv.ModRevision == last {
				open--
			}
		}
	}
}
