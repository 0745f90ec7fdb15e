package proxy

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/watch"
)

// testHub returns a hub for a node, without a proxy around it.
func testHub(t *testing.T) *hub {
	n := testnode.Start(t)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	m, _ := newMetrics()
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return newHub(ctx, &wg, n.Conn(), 16<<20, m)
}

// testStream returns a watch stream of a client that reads nothing.
func testStream(h *hub) *stream {
	return &stream{h: h, end: func(error) {}, answers: make(chan answer, maxAnswers), wake: make(chan struct{}, 1), watchers: map[int64]*watcher{}}
}

// A response that arrives while its feed is closed opens no main feed, which nobody might close.
func TestClosedFeedStaysClosed(t *testing.T) {
	h := testHub(t)
	h.mu.Lock()
	h.conn = downConn{}
	s := testStream(h)
	closed, open := h.openLate(topic{key: "k"}, 1), h.openLate(topic{key: "k"}, 1)
	open.add(&watcher{stream: s, topic: topic{key: "k"}, next: 1})
	closed.remove()
	h.mu.Unlock()
	h.publish(closed, &client.WatchResponse{Revision: 1})
	h.mu.Lock()
	defer h.mu.Unlock()
	if closed.g.main != nil {
		t.Error("a closed feed has opened a main one")
	}
	open.remove()
}

// A create request that is handled while the stream ends leaves no watcher behind.
func TestCreateAfterEnd(t *testing.T) {
	h := testHub(t)
	s := testStream(h)
	h.drop(s)
	_, err := s.create(testnode.Context(t), caller{}, &rpcpb.WatchCreateRequest{Key: []byte("k")})
	if err == nil || len(s.watchers) > 0 {
		t.Errorf("%d watchers, error %v", len(s.watchers), err)
	}
}

// next returns the next response to a client that has read everything before.
func (s *stream) next(t *testing.T, ctx context.Context) *rpcpb.WatchResponse {
	t.Helper()
	for {
		if notice, _ := s.advance(); notice != nil {
			return notice
		}
		if w := s.h.dequeue(s); w != nil {
			if out := s.h.take(w); len(out) > 0 {
				return out[0]
			}
			continue
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			t.Fatal("there is no response")
		}
	}
}

// A request for progress is answered if it comes before the watch has a feed, and when the watch that delayed the
// answer is canceled.
func TestDelayedProgress(t *testing.T) {
	h, ctx := testHub(t), testnode.Context(t)
	s := testStream(h)
	create := func(r *rpcpb.WatchCreateRequest) *watcher {
		a, err := s.create(ctx, caller{}, r)
		must.OK(t, err)
		return a.w
	}
	attach := s.begin
	now := create(&rpcpb.WatchCreateRequest{Key: []byte("a")})
	h.askProgress(s)
	attach(now)
	if r := s.next(t, ctx); r.WatchId != watch.NoID || r.Header.Revision == 0 {
		t.Errorf("before the watch had a feed: %v", r)
	}
	future := create(&rpcpb.WatchCreateRequest{Key: []byte("a"), StartRevision: 1 << 40})
	attach(future)
	h.askProgress(s)
	for now.awaited { // only take changes it
		if w := h.dequeue(s); w == nil {
			<-s.wake
		} else if out := h.take(w); len(out) > 0 {
			t.Fatalf("before the future: %v", out)
		}
	}
	if notice, _ := s.advance(); notice != nil {
		t.Fatalf("before the future: %v", notice)
	}
	canceled := s.cancel(future.id)
	if notice, _ := s.advance(); notice != nil {
		t.Fatalf("before the client knows that the other watch has ended: %v", notice)
	}
	must.OK(t, s.sendAnswer(&call{ctx: context.WithValue(ctx, connectionKey{}, new(connection))}, canceled))
	if r := s.next(t, ctx); r.WatchId != watch.NoID || r.Header.Revision == 0 {
		t.Errorf("after the other watch was canceled: %v", r)
	}
	h.drop(s)
}

// An answer is used only when the watch of its feed is known to have all later events.
func TestFirstReads(t *testing.T) {
	for start, cached := range map[int64]bool{4: true, 5: true, 6: false} {
		h, where := testHub(t), topic{key: "k"}
		h.conn = downConn{}
		h.lookUp(where, "", 0)
		h.store(where, "", &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{Revision: 5}})
		if r := h.lookUp(where, "", 0); r != nil {
			t.Errorf("answer %v from the cache, whose watch has not begun", r)
		}
		h.begin(h.reads[where].feed, &client.WatchResponse{Created: true, Revision: start})
		if r := h.lookUp(where, "", 0); (r != nil) != cached {
			t.Errorf("the watch began after revision %d, and the cache answers %v", start, r)
		}
	}
}

// A read that is unlikely to be repeated costs no watch: the first one of a range, and that of a key in a full cache.
func TestWhichReadsOpenWatches(t *testing.T) {
	h := testHub(t)
	h.conn = downConn{}
	watched := func(where topic) bool {
		h.lookUp(where, "", 0)
		return h.reads[where].feed != nil
	}
	if !watched(topic{key: "key"}) {
		t.Error("the first read of a key opens no watch")
	}
	for i := range maxReads {
		if watched(topic{key: fmt.Sprint(i), end: "z"}) {
			t.Fatal("the first read of a range opens a watch")
		}
	}
	for _, where := range []topic{{key: "a", end: "z"}, {key: "a"}} {
		if first, second := watched(where), watched(where); first || !second {
			t.Errorf("%v in a full cache: watched after the first read %t, after the second %t", where, first, second)
		}
	}
}

// lateMember answers serializable reads with an old revision, and others with the present one.
type lateMember struct{ grpc.ClientConnInterface }

func (lateMember) Invoke(ctx context.Context, _ string, req, resp any, _ ...grpc.CallOption) error {
	revision := func(serializable bool) *rpcpb.ResponseHeader {
		if serializable {
			return &rpcpb.ResponseHeader{Revision: 5}
		}
		if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(protocol.RequireLeader)) == 0 {
			return nil // a member without a leader could wait for one
		}
		return &rpcpb.ResponseHeader{Revision: 10}
	}
	switch r := req.(type) {
	case *rpcpb.RangeRequest:
		resp.(*rpcpb.RangeResponse).Header = revision(r.Serializable)
	case *rpcpb.TxnRequest:
		resp.(*rpcpb.TxnResponse).Header = revision(r.Success[0].GetRequestTxn().Failure[0].GetRequestRange().Serializable)
	}
	return nil
}

// call is a unary call of a client.
type call struct {
	grpc.ServerStream
	ctx       context.Context
	req, resp proto.Message
}

func (c *call) Context() context.Context { return c.ctx }
func (c *call) RecvMsg(m any) error      { proto.Merge(m.(proto.Message), c.req); return nil }
func (c *call) SendMsg(m any) error      { c.resp = m.(proto.Message); return nil }

// A client does not get an answer from a member that has not yet applied its last write.
func TestReadAfterWrite(t *testing.T) {
	h := testHub(t)
	h.conn = lateMember{downConn{}}
	p := &Proxy{hub: h, conn: h.conn, draining: t.Context()}
	c := &connection{p: p}
	c.seen.Store(10)
	read := &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}
	inner := &rpcpb.TxnRequest{Failure: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: read}}}}
	for name, req := range map[string]proto.Message{
		rangeMethod:                    read,
		services.KV_Txn_FullMethodName: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: inner}}}},
	} {
		g := &call{ctx: context.WithValue(t.Context(), connectionKey{}, c), req: req}
		must.OK(t, p.unary(g, name, methods()[name]))
		if r := g.resp.(interface{ GetHeader() *rpcpb.ResponseHeader }).GetHeader().GetRevision(); r != 10 {
			t.Errorf("%s: answer at revision %d after a write at 10", name, r)
		}
	}
}

// The proxy must leave a member without a leader, unless the client has asked for stale data.
func TestWhichTransactionsRequireLeader(t *testing.T) {
	read := func(serializable bool) *rpcpb.TxnRequest {
		r := &rpcpb.RangeRequest{Key: []byte("k"), Serializable: serializable}
		return &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: r}}}}
	}
	fence := &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{Key: []byte("k")}}}
	nested := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: fence}}}}
	for txn, want := range map[*rpcpb.TxnRequest]bool{fence: true, nested: true, read(false): true, read(true): false} {
		if got := needsLeader(txn); got != want {
			t.Errorf("%v: got %t, want %t", txn, got, want)
		}
	}
}

// compactingConn is a connection to a cluster that compacts its history directly after each read.
type compactingConn struct {
	grpc.ClientConnInterface
	compact func()
}

func (c compactingConn) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	err := c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
	if method == rangeMethod {
		c.compact()
	}
	return err
}

// A watch without a start revision begins with the next event, even if the cluster compacts its history after the proxy
// has learned the revision, or if a watch for the cache began before.
func TestWatchFromNow(t *testing.T) {
	for _, cached := range []bool{false, true} {
		h, ctx := testHub(t), testnode.Context(t)
		c, err := client.NewFromConn(h.conn)
		must.OK(t, err)
		defer c.Close() // always returns nil
		h.conn = compactingConn{h.conn, func() {
			var rev int64
			for range 3 {
				r, err := c.Put(ctx, "k", "old")
				must.OK(t, err)
				rev = r.Header.Revision
			}
			_, err = c.Compact(ctx, rev)
			must.OK(t, err)
		}}
		if cached {
			h.lookUp(topic{key: "k"}, "", 0)
		}
		s := testStream(h)
		a, err := s.create(ctx, caller{}, &rpcpb.WatchCreateRequest{Key: []byte("k")})
		must.OK(t, err)
		put, err := c.Put(ctx, "k", "new")
		must.OK(t, err)
		s.begin(a.w)
		for rev := a.resp.Header.Revision; rev < put.Header.Revision; { // each revision has an event
			r := s.next(t, ctx)
			if r.Canceled {
				t.Fatalf("cached %v: %v", cached, r)
			}
			for _, e := range r.Events {
				if rev++; e.Kv.ModRevision != rev {
					t.Fatalf("cached %v: event %v, want that of revision %d", cached, e, rev)
				}
			}
		}
		h.drop(s)
	}
}

// A new watcher never begins at the revision of an earlier check, which may be that of lost data.
func TestChecksAreNotReused(t *testing.T) {
	h, ctx := testHub(t), testnode.Context(t)
	for range 3 {
		h.see(100) // as if the members had lost their data since
		_, err := h.current(ctx, topic{key: "k"})
		must.OK(t, err)
		if seen := h.seen.Load(); seen != 1 {
			t.Fatalf("a watcher would begin after revision %d, but the cluster is at 1", seen)
		}
	}
}

func TestRequirementOfCurrentSnapshotReachesMember(t *testing.T) {
	in := metadata.NewIncomingContext(t.Context(), metadata.Pairs(headers.RequireCurrent, "true"))
	out, _ := metadata.FromOutgoingContext(new(Proxy).outgoing(in, new(rpcpb.SnapshotRequest)))
	if got := out.Get(headers.RequireCurrent); len(got) != 1 || got[0] != "true" {
		t.Errorf("the member gets %q", got)
	}
}
