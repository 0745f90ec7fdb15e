package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The cache has a bound for the number of ranges, and one for their size together with the answers.
func TestCacheIsBounded(t *testing.T) {
	h := testHub(t)
	h.see(1)
	check := func() {
		t.Helper()
		h.mu.Lock()
		defer h.mu.Unlock()
		if len(h.reads) > maxReads || len(h.reads) != h.recent.Len() || len(h.groups) > maxReads || h.cached > maxCachedBytes {
			t.Fatalf("%d ranges, %d in order, %d with watches, %d bytes", len(h.reads), h.recent.Len(), len(h.groups), h.cached)
		}
	}
	for i := range maxReads + 10 {
		for range 2 { // also in a full cache, the second read opens a watch
			h.lookUp(topic{key: fmt.Sprint(i)}, "", 0)
		}
		check()
	}
	h.mu.Lock()
	if h.reads[topic{key: "0"}] != nil || h.reads[topic{key: fmt.Sprint(maxReads)}] == nil {
		t.Error("the oldest ranges were not the ones that were dropped")
	}
	h.mu.Unlock()
	value, stored := make([]byte, maxAnswerBytes/2), 0
	for i := range 3 * maxCachedBytes / maxAnswerBytes {
		where, request := topic{key: fmt.Sprint(maxReads - i%10)}, fmt.Sprint(i)
		h.lookUp(where, request, 0)
		h.mu.Lock()
		opened := h.reads[where].feed.opened
		h.mu.Unlock()
		<-opened
		h.store(where, request, &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{Revision: 1 << 40}, Kvs: []*kvpb.KeyValue{{Value: value}}})
		if h.lookUp(where, request, 0) != nil {
			stored++
		}
		check()
	}
	if stored == 0 {
		t.Error("no answer was stored")
	}
	for i := range 3 * maxCachedBytes / maxAnswerBytes {
		h.lookUp(topic{key: fmt.Sprint(i, strings.Repeat("x", maxAnswerBytes/2))}, "", 0)
		check()
	}
}

// Ranges that nobody reads are dropped with their watches.
func TestCacheExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := testHub(t)
		h.see(1)
		for i := range 10 {
			h.lookUp(topic{key: fmt.Sprint(i)}, "", 0)
			h.lookUp(topic{key: fmt.Sprint(i)}, "", 0)
			<-time.After(readsIdle / 8)
		}
		<-time.After(time.Second) // the three oldest ones are gone
		h.mu.Lock()
		left := len(h.reads)
		h.mu.Unlock()
		if left != 7 {
			t.Errorf("%d ranges, want those of the last minute", left)
		}
		<-time.After(readsIdle)
		h.mu.Lock()
		defer h.mu.Unlock()
		if len(h.reads) > 0 || len(h.groups) > 0 || h.cached > 0 || h.expiring {
			t.Errorf("%d ranges and %d with watches are left, with %d bytes", len(h.reads), len(h.groups), h.cached)
		}
	})
}

// A topic has a bound for the watches that read old events. Other watchers wait, until one of those ends or is stuck.
func TestLateFeedsAreBounded(t *testing.T) {
	h := testHub(t)
	s, where := testStream(h), topic{key: "k"}
	h.see(1 << 20)
	h.mu.Lock()
	for i := range maxLate + 5 { // each needs older events than those before
		w := &watcher{stream: s, id: int64(i), topic: where, next: int64(100-i) * 2 * nearBy, answered: true}
		s.watchers[w.id] = w
		h.charge(w)
		h.attach(w)
	}
	g := h.groups[where]
	check := func(waiting int) {
		t.Helper()
		if len(g.late) != maxLate || len(g.waiting) != waiting {
			t.Fatalf("%d feeds and %d waiting watchers, want %d and %d", len(g.late), len(g.waiting), maxLate, waiting)
		}
	}
	settle := func() {
		h.mu.Unlock()
		for w := h.dequeue(s); w != nil; w = h.dequeue(s) {
			for _, r := range h.take(w) {
				if !r.Canceled || !strings.Contains(r.CancelReason, "too slowly") {
					t.Errorf("response %v", r)
				}
			}
		}
		h.mu.Lock()
	}
	check(5)
	h.forget(s.watchers[0])
	settle()
	check(0) // the one that needs the oldest events has opened a feed, and the others share it
	for i := range 2 {
		w := &watcher{stream: s, id: int64(100 + i), topic: where, next: int64(10 - i), answered: true}
		s.watchers[w.id] = w
		h.charge(w)
		h.attach(w)
	}
	check(2)
	stuck := s.watchers[1]
	h.mu.Unlock()
	h.endStuck(stuck.feed)
	h.mu.Lock()
	settle()
	check(0)
	if s.watchers[1] != nil {
		t.Error("the stuck watcher is still there")
	}
	h.mu.Unlock()
	h.drop(s)
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.groups) > 0 || len(h.watched) > 0 {
		t.Errorf("after the end of the stream: topics %v, memory %v", h.groups, h.watched)
	}
}

// The watchers of a client have a bound on all its streams together. Other clients do not feel it.
func TestWatchersAreBounded(t *testing.T) {
	h, ctx := testHub(t), testnode.Context(t)
	h.maxWatched = topicBytes + 10*(watcherBytes+1)
	a, b, other := testStream(h), testStream(h), testStream(h)
	other.client = "10.0.0.1"
	refused := func(s *stream, key string) bool {
		t.Helper()
		r, err := s.create(ctx, caller{}, &rpcpb.WatchCreateRequest{Key: []byte(key)})
		must.OK(t, err)
		if r.resp.Canceled && r.resp.CancelReason != errs.ErrTooManyRequests.Error() {
			t.Errorf("reason %q", r.resp.CancelReason)
		}
		return r.resp.Canceled
	}
	for i := range 10 {
		if refused([]*stream{a, b}[i%2], "k") {
			t.Fatalf("watch %d was refused", i)
		}
	}
	if !refused(a, "k") || !refused(b, "k") || refused(other, "k") {
		t.Error("the limit is not that of one client")
	}
	h.drop(b)
	if refused(a, "k") {
		t.Error("refused after another stream has ended")
	}
	if !refused(a, "l") {
		t.Error("the watch of another key costs no more than that of the same")
	}
	h.drop(a)
	h.drop(other)
	if len(h.watched) > 0 {
		t.Errorf("left: %v", h.watched)
	}
}

// downConn is a connection to a cluster that cannot be reached.
type downConn struct{ grpc.ClientConnInterface }

func (downConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errs.ErrNoLeader
}

// oneRenewal is the stream of a client that renews a lease, and goes away when there is no answer.
type oneRenewal struct {
	grpc.ServerStream
	ctx  context.Context
	end  context.CancelFunc
	sent bool
}

func (s *oneRenewal) RecvMsg(m any) error {
	if s.sent {
		s.end()
		return io.ErrUnexpectedEOF
	}
	s.sent = true
	m.(*rpcpb.LeaseKeepAliveRequest).ID = 7
	return nil
}

// Clients that give up while the cluster does not answer leave nothing behind.
func TestAbandonedRenewals(t *testing.T) {
	h := testHub(t)
	h.conn = downConn{}
	r, release := h.renewalsOf(caller{})
	defer release()
	for range 100 {
		ctx, cancel := context.WithCancel(t.Context())
		if err := (&Proxy{hub: h}).serveKeepAlive(ctx, &oneRenewal{ctx: ctx, end: cancel}); err == nil || errors.Is(err, io.EOF) {
			t.Fatalf("stream: %v", err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.unsent) > 0 || len(r.latest) > 0 {
		t.Errorf("%d requests are left, the first for %d clients", len(r.unsent), len(r.unsent[0].to))
	}
}

// Clients that read nothing cannot fill the memory by watching many ranges with the same keys.
func TestTopicsShareMemory(t *testing.T) {
	h := testHub(t)
	h.see(1) // before a client watches, the proxy knows a revision
	s := testStream(h)
	kept := func(topics int) (bytes int64) {
		h.mu.Lock()
		for i := len(h.groups); i < topics-1; i++ {
			h.groups[topic{key: fmt.Sprint(i)}] = &group{}
		}
		w := &watcher{stream: s, topic: topic{key: fmt.Sprint("k", topics)}, next: h.seen.Load() + 1}
		h.attach(w)
		f := w.feed
		h.mu.Unlock()
		value := make([]byte, 10<<10)
		for rev := w.next; !f.full(); rev++ {
			h.publish(f, &client.WatchResponse{Revision: rev, Events: []*kvpb.Event{{Kv: &kvpb.KeyValue{Value: value}}}})
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.leave(w)
		return f.tail.end
	}
	for _, topics := range []int{10, 64} {
		if got := kept(topics); got < h.maxBehind/2 || got > h.maxBehind/2+20<<10 {
			t.Errorf("%d topics: a client that does not read keeps %d bytes", topics, got)
		}
	}
	for _, topics := range []int{640, 5000} {
		if got := kept(topics) * int64(min(topics, 4096)); got > 64*h.maxBehind {
			t.Errorf("%d topics keep %d bytes", topics, got)
		}
	}
}
