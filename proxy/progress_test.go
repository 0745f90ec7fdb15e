package proxy

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/watch"
)

// scripted is a stream whose feeds get only what the test publishes. The cluster begins at revision 10.
type scripted struct {
	*stream
	t *testing.T
}

func newScripted(t *testing.T) scripted {
	h := testHub(t)
	h.conn = downConn{}
	h.see(10)
	s := scripted{testStream(h), t}
	t.Cleanup(func() { h.drop(s.stream) })
	return s
}

// watch adds a watcher of a topic of its own, and returns its feed.
func (s scripted) watch(id int64) *feed { return s.watchFrom(id, 11) }

func (s scripted) watchFrom(id, start int64) *feed {
	w := &watcher{stream: s.stream, topic: topic{key: fmt.Sprint(id)}, next: start}
	refused, err := s.add(w, id)
	must.OK(s.t, refused)
	must.OK(s.t, err)
	s.begin(w)
	s.h.take(w)
	return w.feed
}

func (s scripted) publishNotice(f *feed, rev int64) {
	s.h.publish(f, &client.WatchResponse{Revision: rev})
}

// publishEvents publishes one batch with an event for each revision.
func (s scripted) publishEvents(f *feed, revs ...int64) {
	r := &client.WatchResponse{Revision: revs[len(revs)-1]}
	for _, rev := range revs {
		r.Events = append(r.Events, &kvpb.Event{Kv: &kvpb.KeyValue{ModRevision: rev}})
	}
	s.h.publish(f, r)
}

// expect checks the watcher, the revision and the number of events of the next response, and when it is sent.
func (s scripted) expect(id, rev int64, events int, after time.Duration) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithValue(s.t.Context(), connectionKey{}, new(connection)), time.Minute)
	defer cancel()
	g, begin := &call{ctx: ctx}, time.Now()
	for g.resp == nil && ctx.Err() == nil {
		must.OK(s.t, s.sendNext(ctx, g))
	}
	r, _ := g.resp.(*rpcpb.WatchResponse)
	if r.GetWatchId() != id || r.GetHeader().GetRevision() != rev || len(r.GetEvents()) != events || time.Since(begin) != after {
		s.t.Fatalf("{%v} after %v, want watcher %d at revision %d with %d events after %v", r, time.Since(begin), id, rev, events, after)
	}
}

// overtake requests progress, and lets watcher 1 get the event of revision 12 while watcher 2 is at 10.
func (s scripted) overtake() (busy, quiet *feed) {
	busy, quiet = s.watch(1), s.watch(2)
	s.h.askProgress(s.stream)
	s.publishNotice(quiet, 10)
	s.h.take(s.watchers[2])
	s.publishNotice(busy, 10)
	s.publishEvents(busy, 12)
	s.expect(1, 12, 1, 0)
	return busy, quiet
}

// The notice waits for the events before one that was sent. Later events wait for the notice, also within a batch.
func TestProgressLevelsWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		busy, quiet := s.overtake()
		s.publishEvents(busy, 13)
		s.publishEvents(quiet, 11, 14)
		s.expect(2, 12, 1, 0)
		s.expect(watch.NoID, 12, 0, 0)
		sent := map[int64]int64{}
		for range 2 {
			r := s.next(t, t.Context())
			sent[r.WatchId] = r.Events[0].Kv.ModRevision
		}
		if sent[1] != 13 || sent[2] != 14 {
			t.Errorf("after the notice, the revisions by watcher are %v", sent)
		}
	})
}

// A feed that hangs delays the events of others once, and its notice is sent when it has recovered.
func TestHoldIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		busy, quiet := s.overtake()
		s.publishEvents(busy, 13)
		s.expect(1, 13, 1, maxHold)
		s.publishNotice(busy, 13)
		s.publishEvents(busy, 14)
		s.expect(1, 14, 1, 0)
		s.publishNotice(quiet, 14)
		s.expect(watch.NoID, 14, 0, 0)
	})
}

// A new watcher that needs old events, or begins in the future, delays the notice but not the events of others.
func TestNewWatcherHoldsNoEvents(t *testing.T) {
	for _, start := range []int64{5, 50} {
		synctest.Test(t, func(t *testing.T) {
			s := newScripted(t)
			busy := s.watch(1)
			s.h.askProgress(s.stream)
			late := s.watchFrom(2, start)
			s.publishNotice(busy, 10)
			for rev := int64(11); rev < 14; rev++ {
				s.publishEvents(busy, rev)
				s.expect(1, rev, 1, 0)
			}
			s.publishNotice(busy, 60)
			s.publishNotice(late, 60)
			s.expect(watch.NoID, 60, 0, 0)
		})
	}
}

// If the member of a feed is behind what the proxy has seen, one request is answered when the member has caught up.
func TestProgressAtLaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, ctx := testHub(t), testnode.Context(t)
		s := scripted{testStream(h), t}
		defer h.drop(s.stream)
		a, err := s.create(ctx, caller{}, &rpcpb.WatchCreateRequest{Key: []byte("k")})
		must.OK(t, err)
		s.begin(a.w)
		h.see(2)
		h.askProgress(s.stream)
		time.Sleep(progressInterval / 2)
		_, err = services.NewKVClient(h.conn).Put(ctx, &rpcpb.PutRequest{Key: []byte("other")})
		must.OK(t, err)
		s.expect(watch.NoID, 2, 0, progressInterval/2)
	})
}

// A client learns that a compaction has ended a watcher before it gets a notice, which would skip the lost events.
func TestProgressFollowsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		busy, quiet := s.overtake()
		if notice, _ := s.advance(); notice != nil {
			t.Fatalf("notice %v", notice)
		}
		s.h.fail(quiet, &client.CompactedError{CompactRevision: 12})
		s.expect(2, 0, 0, 0)
		s.publishNotice(busy, 12)
		s.expect(watch.NoID, 12, 0, 0)
	})
}

// The end of a watcher does not reach a new one with the same id.
func TestEndOfEarlierWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		s.h.fail(s.watch(1), &client.CompactedError{CompactRevision: 12})
		s.answers <- s.cancel(1)
		s.expect(1, 12, 0, 0)
		s.publishEvents(s.watch(1), 13)
		s.expect(1, 13, 1, 0)
	})
}

// A watcher that begins with the next revision gets a notice, also if it came before the main feed had started.
func TestProgressAtLateFeed(t *testing.T) {
	h, ctx := testHub(t), testnode.Context(t)
	s, where := testStream(h), topic{key: "k"}
	defer h.drop(s)
	w := &watcher{stream: s, topic: where, next: 2}
	refused, err := s.add(w, 0)
	must.OK(t, refused)
	must.OK(t, err)
	h.see(1)
	h.mu.Lock()
	main := h.openMain(where)
	h.attach(w)
	main.remove()
	h.mu.Unlock()
	s.begin(w)
	h.askProgress(s)
	if r := s.next(t, ctx); r.WatchId != watch.NoID || r.Header.Revision != 1 {
		t.Errorf("response %v", r)
	}
}

// If the cluster refuses the main feed, the watcher keeps its late feed, which tries again after a while.
func TestRefusedChangeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t)
		late := s.watchFrom(1, 5)
		s.publishNotice(late, 10)
		s.h.fail(late.g.main, errs.ErrTooManyRequests)
		s.publishNotice(late, 10)
		if late.g.main != nil {
			t.Fatal("the late feed has tried again at once")
		}
		s.publishEvents(late, 11)
		s.expect(1, 11, 1, 0)
		time.Sleep(refusedTime)
		s.publishNotice(late, 11)
		main := late.g.main
		s.h.begin(main, &client.WatchResponse{Created: true, Revision: 12})
		s.publishEvents(main, 13)
		s.h.take(s.watchers[1]) // revision 12 may still be missing
		s.publishEvents(late, 12)
		s.expect(1, 12, 1, 0)
		s.expect(1, 13, 1, 0)
		if late.ctx.Err() == nil {
			t.Error("the late feed is still open")
		}
	})
}

// The answer to a request for progress reaches all feeds of the caller, but not the watchers of other streams.
func TestRequestedProgressIsNotPeriodic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := testHub(t)
		open := func(key string) scripted {
			s := scripted{testStream(h), t}
			t.Cleanup(func() { h.drop(s.stream) })
			a, err := s.create(t.Context(), caller{}, &rpcpb.WatchCreateRequest{Key: []byte(key), ProgressNotify: true})
			must.OK(t, err)
			s.begin(a.w)
			return s
		}
		pinging, other := open("a"), open("b")
		h.askProgress(pinging.stream)
		pinging.expect(watch.NoID, 1, 0, 0)
		synctest.Wait()
		if got := h.take(other.watchers[0]); len(got) > 0 {
			t.Errorf("a watcher of another stream has got %v", got)
		}
		time.Sleep(70 * time.Second)
		if got := h.take(other.watchers[0]); len(got) != 1 {
			t.Errorf("a quiet watcher has got %v, want a periodic notice", got)
		}
	})
}
