package watch

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// isNotice reports whether an answer is a progress notice.
func isNotice(m *pb.WatchResponse) bool {
	return m != nil && !m.Created && !m.Canceled && len(m.Events) == 0
}

// A progress request is answered with id -1 and the store's revision, also when the watchers never
// had an event.
func TestProgressRequest(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	bar := r.Set("bar", "")
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: []byte("foo"), StartRevision: bar})
	s.Create(&pb.WatchCreateRequest{Key: []byte("other")})
	ask := func() *pb.WatchResponse {
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); {
			s.SendProgress()
			if m := s.Maybe(100 * time.Millisecond); m != nil {
				return m
			}
		}
		return nil
	}
	if m := ask(); !isNotice(m) || m.WatchId != -1 || m.Header.Revision != bar || m.Header.MemberId == 0 {
		t.Fatalf("notice %v", m)
	}
	for s.Maybe(300*time.Millisecond) != nil {
		// Answers to requests sent meanwhile.
	}
	rev := r.Set("bar", "2")
	if m := ask(); !isNotice(m) || m.Header.Revision != rev {
		t.Errorf("notice %v, want revision %d", m, rev)
	}
}

// A watcher whose start lies in the future keeps the stream from being told of progress, until the
// store is there.
func TestProgressOfFutureWatcher(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	rev := r.Set("k", "")
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: rev + 3})
	for range 3 {
		s.SendProgress()
	}
	if m := s.Maybe(500 * time.Millisecond); m != nil && m.Header.Revision >= rev+3 {
		t.Errorf("told of a revision that does not exist yet: %v", m)
	}
	for range 3 {
		rev = r.Set("other", "")
	}
	target.Until(t, 5*time.Second, "a notice at the start revision", func() bool {
		s.SendProgress()
		m := s.Maybe(100 * time.Millisecond)
		return isNotice(m) && m.Header.Revision == rev
	})
}

// progress_notify tells a quiet watcher of the current revision at the given interval, and only a
// watcher that asked.
func TestProgressNotify(t *testing.T) {
	r := target.Single(t, "--watch-progress-notify-interval", "200ms").Raw(t)
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k})
	id := s.Create(&pb.WatchCreateRequest{Key: k, ProgressNotify: true}).WatchId
	last := int64(0)
	for i := range 4 {
		begin := time.Now()
		rev := r.Set("other", "")
		// The next notice may have been made before this put, or during it. A later one was not.
		older := 3 + int(time.Since(begin)/(200*time.Millisecond))
		for n := 0; last < rev; n++ {
			m := s.Next()
			if !isNotice(m) || m.WatchId != id || m.Header.Revision < last || n > older {
				t.Fatalf("round %d: %v after revision %d", i, m, last)
			}
			last = m.Header.Revision
		}
		if last != rev {
			t.Errorf("round %d: notice at %d, the store is at %d", i, last, rev)
		}
	}
}

// After a progress_notify notice at a revision no event up to it follows, under a steady load of
// writes.
func TestProgressNotifyOrder(t *testing.T) {
	c := target.Three(t, "--watch-progress-notify-interval", "100ms")
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var wg sync.WaitGroup
	for i, m := range c.Members {
		w := m.Raw(t)
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				w.Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i)})
				if n%20 == 0 {
					time.Sleep(250 * time.Millisecond) // a pause that contains a whole interval
				}
			}
		})
	}
	s := c.Follower().Raw(t).Stream()
	const watchers = 6
	for i := range watchers {
		s.SendCreate(&pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%d", i%3), ProgressNotify: true, StartRevision: int64(i % 2)})
	}
	told, notices := map[int64]int64{}, 0
	for begin := time.Now(); time.Since(begin) < 3*time.Second || notices == 0 && time.Since(begin) < 20*time.Second; {
		m := s.Next()
		if m.Created {
			continue
		}
		if isNotice(m) {
			notices++
			if m.Header.Revision < told[m.WatchId] {
				t.Fatalf("watcher %d: notice at %d after %d", m.WatchId, m.Header.Revision, told[m.WatchId])
			}
			told[m.WatchId] = m.Header.Revision
		}
		for _, e := range m.Events {
			if e.Kv.ModRevision <= told[m.WatchId] {
				t.Fatalf("watcher %d: event at %d after a notice at %d", m.WatchId, e.Kv.ModRevision, told[m.WatchId])
			}
		}
	}
	stop()
	wg.Wait()
	if notices == 0 {
		t.Error("no notices came")
	}
}

// A created watcher's progress request on one stream does not show on another.
func TestProgressIsOfTheStream(t *testing.T) {
	t.Parallel()
	r := target.Single(t).Raw(t)
	a, b := s2(r), s2(r)
	target.Until(t, 5*time.Second, "a notice", func() bool {
		a.SendProgress()
		return isNotice(a.Maybe(100 * time.Millisecond))
	})
	if m := b.Maybe(300 * time.Millisecond); m != nil {
		t.Errorf("the other stream got %v", m)
	}
}
