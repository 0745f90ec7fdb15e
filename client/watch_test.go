package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
	"google.golang.org/grpc"
)

// watched returns a network whose members share a history.
func watched(t testing.TB, names ...string) (*network, *history) {
	n, h := newNetwork(t, names...), newHistory()
	for _, name := range names {
		n.at(name).onWatch = h.watch
	}
	return n, h
}

// next returns the next response, which must come.
func next(t testing.TB, w *client.Watcher) *client.WatchResponse {
	t.Helper()
	r, err := w.Next(deadline(t, 30*time.Second))
	if err != nil {
		t.Fatalf("watch: %v", err)
	}
	return r
}

// began waits until the server has created the watch.
func began(t testing.TB, w *client.Watcher) {
	t.Helper()
	if r := next(t, w); !r.Created {
		t.Fatalf("got %+v, want the created notice", r)
	}
}

func TestWatchBasics(t *testing.T) {
	n, h := watched(t, "a")
	c := n.client([]string{"a"})
	ctx := deadline(t, time.Minute)
	h.put("0", "k")
	one := c.Watch(ctx, "k", client.WithCreatedNotify())
	all := c.Watch(ctx, "", client.WithPrefix(), client.WithRev(2))
	began(t, one)
	h.put("1", "k", "l")
	h.put("2", "m")
	h.put("3", "k")
	var got []string
	for len(got) < 2 {
		for _, e := range next(t, one).Events {
			got = append(got, string(e.Kv.Key)+string(e.Kv.Value))
		}
	}
	for len(got) < 7 {
		for _, e := range next(t, all).Events {
			got = append(got, string(e.Kv.Key)+string(e.Kv.Value))
		}
	}
	if s := strings.Join(got, " "); s != "k1 k3 k0 k1 l1 m2 k3" {
		t.Fatalf("saw %s", s)
	}
	if h.streams != 1 {
		t.Fatalf("%d streams for two watchers", h.streams)
	}
	one.Close()
	if _, err := one.Next(ctx); !errors.Is(err, client.ErrClosed) {
		t.Fatalf("after Close: %v", err)
	}
}

// Every watcher gets every event once and in order, and all events of a revision together, whatever
// fails.
func TestWatchResumes(t *testing.T) {
	testenv.SkipLong(t)
	rapid.Check(t, func(rt *rapid.T) {
		n, h := watched(t, "a", "b", "c")
		defer func() {
			for _, name := range []string{"a", "b", "c"} {
				n.at(name).cut()
			}
		}()
		h.batch = rapid.IntRange(0, 3).Draw(rt, "batch")
		buffer := rapid.Int64Range(1, 400).Draw(rt, "buffer")
		c := n.client([]string{"a", "b", "c"}, client.WithWatchBufferBytes(buffer))
		defer c.Close()
		watchers := rapid.IntRange(1, 5).Draw(rt, "watchers")
		steps := rapid.SliceOfN(rapid.IntRange(0, 9), 1, 60).Draw(rt, "steps")
		ctx := deadline(t, 30*time.Second)
		var wg sync.WaitGroup
		last := atomic.Int64{}
		finish := make(chan struct{})
		failures := make(chan error, watchers)
		for range watchers {
			w := c.Watch(ctx, "k", client.WithPrefix(), client.WithRev(2))
			wg.Go(func() { failures <- follow(ctx, w, &last, finish) })
		}
		for i, step := range steps {
			switch step {
			case 0:
				n.at("a").cut()
			case 1:
				n.at("b").cut()
			case 2:
				n.at("c").cut()
			default:
				keys := make([]string, step-2)
				for j := range keys {
					keys[j] = fmt.Sprintf("k%d", j)
				}
				last.Store(h.put(fmt.Sprint(i), keys...))
			}
		}
		last.Store(h.put("end", "k"))
		close(finish)
		wg.Wait()
		close(failures)
		for err := range failures {
			if err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// follow reads a watcher until the last revision and checks the events. Each revision has the
// events k0, k1, ..., so missing and repeated parts are detected.
func follow(ctx context.Context, w *client.Watcher, last *atomic.Int64, finish <-chan struct{}) error {
	rev, part := int64(1), 0
	for {
		select {
		case <-finish:
			if rev == last.Load() {
				return nil
			}
		default:
		}
		r, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for i, e := range r.Events {
			key := string(e.Kv.Key)
			switch {
			case e.Kv.ModRevision == rev+1 && (key == "k0" || key == "k"):
				rev, part = rev+1, 1
			case e.Kv.ModRevision == rev && i > 0 && key == fmt.Sprintf("k%d", part):
				part++
			default:
				return fmt.Errorf("after revision %d part %d came %s at %d (place %d)", rev, part, key, e.Kv.ModRevision, i)
			}
		}
		if r.Revision != rev {
			return fmt.Errorf("revision %d of a response that ends at %d", r.Revision, rev)
		}
		if string(r.Events[len(r.Events)-1].Kv.Value) == "end" {
			return nil
		}
	}
}

// A watcher without a reader holds no more than its buffer, delays no other watcher, and loses no
// event.
func TestSlowWatcher(t *testing.T) {
	n, h := watched(t, "a")
	c := n.client([]string{"a"}, client.WithWatchBufferBytes(1000))
	ctx := deadline(t, time.Minute)
	slow := c.Watch(ctx, "k", client.WithCreatedNotify())
	quick := c.Watch(ctx, "k", client.WithCreatedNotify())
	began(t, slow)
	began(t, quick)
	given := func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.cancelled) > 0
	}
	count := 0
	for count < 200 || !given() { // until the client has canceled the slow watch
		count++
		h.put(strings.Repeat("x", 100), "k")
		if r := next(t, quick); r.Revision != int64(count+1) {
			t.Fatalf("quick watcher at %d, want %d", r.Revision, count+1)
		}
		if ctx.Err() != nil {
			t.Fatal("the slow watch was not given back to the server")
		}
	}
	seen := 0
	for seen < count {
		r := next(t, slow)
		for _, e := range r.Events {
			seen++
			if e.Kv.ModRevision != int64(seen+1) {
				t.Fatalf("slow watcher got revision %d as event %d", e.Kv.ModRevision, seen)
			}
		}
	}
}

func TestWatchCompacted(t *testing.T) {
	n, h := watched(t, "a")
	for range 10 {
		h.put("v", "k")
	}
	h.compact(7)
	c := n.client([]string{"a"})
	ctx := deadline(t, time.Minute)
	_, err := c.Watch(ctx, "k", client.WithRev(3)).Next(ctx)
	var ce *client.CompactedError
	if !errors.Is(err, errs.ErrCompacted) || !errors.As(err, &ce) || ce.CompactRevision != 7 || ce.NextRevision != 3 {
		t.Fatalf("got %v", err)
	}
	if r := next(t, c.Watch(ctx, "k", client.WithRev(7))); r.Events[0].Kv.ModRevision != 7 {
		t.Fatalf("from the compact revision: %+v", r)
	}
}

// A refused watch ends with the reason of the server. The responses to other creates are not mixed
// up.
func TestWatchRefused(t *testing.T) {
	n, h := watched(t, "a")
	h.refuse = func(r *rpcpb.WatchCreateRequest) string {
		switch string(r.Key) {
		case "secret":
			return "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
		case "odd":
			return "mvcc: watcher range is empty"
		}
		return ""
	}
	c := n.client([]string{"a"})
	ctx := deadline(t, time.Minute)
	var good []*client.Watcher
	var bad, odd []*client.Watcher
	for i := range 20 {
		good = append(good, c.Watch(ctx, fmt.Sprintf("k%d", i), client.WithCreatedNotify()))
		bad = append(bad, c.Watch(ctx, "secret"))
		odd = append(odd, c.Watch(ctx, "odd"))
	}
	for i, w := range good {
		began(t, w)
		h.put("v", fmt.Sprintf("k%d", i))
		if r := next(t, w); string(r.Events[0].Kv.Key) != fmt.Sprintf("k%d", i) {
			t.Fatalf("watcher %d got %s", i, r.Events[0].Kv.Key)
		}
		if _, err := bad[i].Next(ctx); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Fatalf("refused watch: %v", err)
		}
		if _, err := odd[i].Next(ctx); err == nil || !strings.Contains(err.Error(), "watcher range is empty") {
			t.Fatalf("refused watch: %v", err)
		}
	}
}

// A watcher without events gets progress notifications, so it can resume after a compaction.
func TestQuietWatchOutlivesCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, h := watched(t, "a")
		c := n.client([]string{"a"})
		w := c.Watch(context.Background(), "quiet", client.WithCreatedNotify())
		began(t, w)
		for range 100 {
			h.put("v", "busy")
		}
		<-time.After(2 * time.Minute)
		if got := w.Revision(); got != 101 {
			t.Fatalf("watcher has come to %d, the store to 101", got)
		}
		h.compact(101)
		n.at("a").cut()
		synctest.Wait()
		rev := h.put("v", "quiet")
		if r := next(t, w); r.Revision != rev {
			t.Fatalf("got %+v", r)
		}
		w.RequestProgress()
		if r := next(t, w); !r.IsProgress() || r.Revision != rev {
			t.Fatalf("progress: %+v", r)
		}
	})
}

// lossyProgress drops every other progress request, as a server does while a watch is behind.
type lossyProgress struct {
	grpc.ClientStream
	requests int
}

func (s *lossyProgress) SendMsg(m any) error {
	if r, _ := m.(*rpcpb.WatchRequest); r.GetProgressRequest() != nil {
		if s.requests++; s.requests%2 == 1 {
			return nil
		}
	}
	return s.ClientStream.SendMsg(m)
}

// staleProgress lowers the revision of requested notifications.
type staleProgress struct{ grpc.ClientStream }

func (s staleProgress) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if r, _ := m.(*rpcpb.WatchResponse); r.GetWatchId() == -1 {
		r.Header.Revision--
	}
	return err
}

// A program that resumes after the revision of a notification gets no event twice, even if the server is behind.
func TestProgressIsNotBehindEvents(t *testing.T) {
	stale := func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, m string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, d, c, m, o...)
		return staleProgress{s}, err
	}
	synctest.Test(t, func(t *testing.T) {
		n, h := watched(t, "a")
		c := n.client([]string{"a"}, client.WithGRPC(grpc.WithChainStreamInterceptor(stale)))
		w := c.Watch(t.Context(), "k", client.WithCreatedNotify())
		began(t, w)
		rev := h.put("v", "k")
		next(t, w)
		w.RequestProgress()
		if r := next(t, w); !r.IsProgress() || r.Revision != rev {
			t.Errorf("after the event of revision %d: %+v", rev, r)
		}
	})
}

// serverVersion makes all members report a version.
func serverVersion(version string) client.Option {
	report := func(ctx context.Context, m string, req, resp any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		err := invoke(ctx, m, req, resp, c, o...)
		if r, ok := resp.(*rpcpb.StatusResponse); ok {
			r.Version = version
			return nil
		}
		return err
	}
	return client.WithGRPC(grpc.WithChainUnaryInterceptor(report))
}

// An old etcd may answer a progress request ahead of queued events, so it gets none on a busy stream.
func TestBusyWatchStreamOfOldServer(t *testing.T) {
	for version, want := range map[string]bool{
		"": false, "3.3.40": false, "3.4.30": false, "3.5.12": false,
		"3.4.31": true, "3.5.13": true, "3.7.0": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			n, h := watched(t, "a")
			c := n.client([]string{"a"}, serverVersion(version))
			quiet := c.Watch(t.Context(), "quiet", client.WithCreatedNotify())
			began(t, quiet)
			busy := c.Watch(t.Context(), "busy", client.WithCreatedNotify())
			began(t, busy)
			start := quiet.Revision()
			for range 20 {
				h.put("v", "busy")
				next(t, busy)
				time.Sleep(10 * time.Second)
			}
			if got := quiet.Revision() > start; got != want {
				t.Errorf("version %q: the quiet watch has advanced: %v, want %v", version, got, want)
			}
		})
	}
}

func TestQuietWatchBesideBusyOne(t *testing.T) {
	lossy := func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, m string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, d, c, m, o...)
		return &lossyProgress{ClientStream: s}, err
	}
	synctest.Test(t, func(t *testing.T) {
		n, h := watched(t, "a")
		c := n.client([]string{"a"}, serverVersion("3.6.0"), client.WithGRPC(grpc.WithChainStreamInterceptor(lossy)))
		quiet := c.Watch(t.Context(), "quiet", client.WithCreatedNotify())
		began(t, quiet)
		busy := c.Watch(t.Context(), "busy", client.WithCreatedNotify())
		began(t, busy)
		var revisions []int64
		for range 230 {
			revisions = append(revisions, h.put("v", "busy"))
			next(t, busy)
			time.Sleep(time.Second)
		}
		h.compact(revisions[len(revisions)-80])
		n.at("a").cut()
		synctest.Wait()
		rev := h.put("v", "quiet")
		if r := next(t, quiet); r.Revision != rev {
			t.Fatalf("got %+v", r)
		}
	})
}

// A watch moves away from a member that does not respond: from one that never responds to the
// create, and from one that freezes later and is detected by pings.
func TestWatchLeavesFrozenMember(t *testing.T) {
	for _, answered := range []bool{false, true} {
		t.Run(fmt.Sprint("answered=", answered), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, h := watched(t, "a", "b")
				c := n.client([]string{"a", "b"})
				synctest.Wait()
				if !answered {
					n.at("a").freeze()
				}
				w := c.Watch(context.Background(), "k", client.WithCreatedNotify())
				if answered {
					began(t, w)
					n.at("a").freeze()
				} else {
					began(t, w)
				}
				<-time.After(15 * time.Second)
				h.put("v", "k")
				start := time.Now()
				if r := next(t, w); len(r.Events) != 1 {
					t.Fatalf("got %+v", r)
				}
				if took := time.Since(start); took > 0 {
					t.Fatalf("the event took %v after the member was 15 s frozen", took)
				}
			})
		})
	}
}

// A watch moves away from a member without a leader. It sends the metadata that makes the member
// report that.
func TestWatchLeavesMemberWithoutLeader(t *testing.T) {
	n, h := watched(t, "a", "b")
	var asked atomic.Int64
	n.at("a").onMemberList = func(context.Context, *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
		return nil, grpcerr.ToStatus(errs.ErrNoLeader)
	}
	n.at("a").onWatch = func(g grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
		if md, _ := metadata.FromIncomingContext(g.Context()); len(md.Get("hasleader")) == 1 {
			asked.Add(1)
		}
		return grpcerr.ToStatus(errs.ErrNoLeader)
	}
	c := n.client([]string{"a", "b"})
	for range 3 {
		w := c.Watch(deadline(t, 10*time.Second), "k", client.WithCreatedNotify())
		began(t, w)
		h.put("v", "k")
		next(t, w)
		w.Close()
	}
	if asked.Load() > 1 {
		t.Fatalf("the member without leader was asked %d times", asked.Load())
	}
}

// When the watcher's context ends, the watcher ends and is canceled on the server. When the context
// of Next ends, the watcher continues.
func TestWatchContexts(t *testing.T) {
	n, h := watched(t, "a")
	c := n.client([]string{"a"})
	ctx, cancel := context.WithCancel(context.Background())
	w := c.Watch(ctx, "k", client.WithCreatedNotify())
	other := c.Watch(deadline(t, time.Minute), "k", client.WithCreatedNotify())
	began(t, w)
	began(t, other)
	gone, stop := context.WithCancel(context.Background())
	stop()
	if _, err := w.Next(gone); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	h.put("v", "k")
	next(t, w)
	next(t, other)
	cancel()
	if _, err := w.Next(context.Background()); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	h.put("w", "k")
	next(t, other) // wait until the server has handled the cancel request, which was sent before
	h.put("x", "k")
	next(t, other)
}

// A watch fetches a new token after the old one has expired.
func TestWatchRenewsToken(t *testing.T) {
	n, h := watched(t, "a")
	var logins atomic.Int64
	n.at("a").onAuthenticate = func(context.Context, *rpcpb.AuthenticateRequest) (*rpcpb.AuthenticateResponse, error) {
		return &rpcpb.AuthenticateResponse{Token: fmt.Sprint("t", logins.Add(1))}, nil
	}
	h.refuse = func(*rpcpb.WatchCreateRequest) string {
		if logins.Load() < 2 {
			return "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
		}
		return ""
	}
	c := n.client([]string{"a"}, client.WithCredentials("u", "p"))
	began(t, c.Watch(deadline(t, time.Minute), "k", client.WithCreatedNotify()))
	if logins.Load() != 2 {
		t.Fatalf("logged in %d times", logins.Load())
	}
}

// A watch ends if the server does not implement the service.
// The answer to a progress request does not count for a watch that was created after the request,
// also if the server sends the answer late, or did not answer earlier requests, as etcd does.
func TestLateProgress(t *testing.T) {
	const rev = 10
	created := make(chan struct{})
	broken := make(chan struct{})
	restart := make(chan int64, 1)
	n := newNetwork(t, "a")
	streams := 0
	n.at("a").onWatch = func(g grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
		header := &rpcpb.ResponseHeader{Revision: rev}
		streams++
		var unanswered int
		for creates := 0; ; {
			r, err := g.Recv()
			if err != nil {
				return err
			}
			c := r.GetCreateRequest()
			switch {
			case c == nil:
				unanswered++
				if unanswered == 2 {
					close(created) // the answer to the second request is late
				}
				if unanswered == 3 {
					<-broken
					return status.Error(codes.Unavailable, "going away")
				}
				continue
			case streams > 1 && string(c.Key) == "late":
				restart <- c.StartRevision
			}
			creates++
			if err := g.Send(&rpcpb.WatchResponse{Header: header, WatchId: c.WatchId, Created: true}); err != nil {
				return err
			}
			if creates == 2 && streams == 1 {
				if err := g.Send(&rpcpb.WatchResponse{Header: header, WatchId: -1}); err != nil {
					return err
				}
			}
		}
	}
	c := n.client([]string{"a"})
	ctx := deadline(t, time.Minute)
	first := c.Watch(ctx, "first", client.WithCreatedNotify())
	began(t, first)
	first.RequestProgress()
	first.RequestProgress()
	<-created
	late := c.Watch(ctx, "late", client.WithRev(2), client.WithCreatedNotify(), client.WithProgressNotify())
	began(t, late)
	if r := next(t, first); !r.IsProgress() || r.Revision != rev {
		t.Errorf("the first watch received %+v", r)
	}
	if got := late.Revision(); got != 1 {
		t.Errorf("the later watch is complete up to revision %d, but has received no events", got)
	}
	late.RequestProgress()
	close(broken)
	if got := <-restart; got != 2 {
		t.Errorf("the later watch resumed from revision %d, and lost the events before", got)
	}
}

func TestWatchUnimplemented(t *testing.T) {
	n := newNetwork(t, "a")
	ctx := deadline(t, time.Minute)
	if _, err := n.client([]string{"a"}).Watch(ctx, "k").Next(ctx); err == nil || ctx.Err() != nil {
		t.Fatalf("got %v", err)
	}
}

func TestWatchMissesNoLaterWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, h := watched(t, "a")
		n.at("a").onWatch = func(g grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
			time.Sleep(time.Second)
			return h.watch(g)
		}
		w := n.client([]string{"a"}).Watch(t.Context(), "k")
		h.put("v", "k")
		if r := next(t, w); len(r.Events) != 1 {
			t.Errorf("got %+v", r)
		}
	})
}
