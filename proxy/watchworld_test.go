package proxy_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// patience is the virtual time in which an answer must come. It is below the minute after which package client asks
// for progress by itself, which would hide a lost request.
const patience = 30 * time.Second

// watchWorld is three members in virtual time, and clients whose responses the model checks.
type watchWorld struct {
	t      *testing.T
	group  *testnode.Group
	links  *testbed.Links
	meters []*meter // of all proxies

	mu       sync.Mutex // guards the fields below, and the models of all clients
	store    modelStore
	watchers []*modelWatcher
}

// newWatchWorld starts the members, which send periodic notifications at the given interval.
func newWatchWorld(t *testing.T, interval time.Duration) *watchWorld {
	w := &watchWorld{t: t, links: testbed.NewLinks(t), store: modelStore{rev: 1}}
	w.group = testnode.StartGroup(t, 3, func(cfg *embed.Config) {
		cfg.WatchProgressInterval = interval
		cfg.PeerDialer = w.links.Dialer(cfg.Name, cfg.PeerDialer)
	})
	t.Cleanup(func() {
		for _, watcher := range w.watchers {
			if err := watcher.check(w.store.history, w.store.rev); err != nil {
				t.Error(err)
			}
		}
	})
	return w
}

// memberAddress returns the address at which clients reach a member.
func memberAddress(i int) string { return testnode.Name(i) + ":2379" }

// dialer returns the option with which a host reaches members and proxies.
func (w *watchWorld) dialer(host string) grpc.DialOption {
	return grpc.WithContextDialer(w.links.Dialer(host, func(ctx context.Context, address string) (net.Conn, error) {
		for i := range 3 {
			if address == memberAddress(i) {
				return w.group.Node(i).Dialer()(ctx, address)
			}
		}
		return w.group.Bed.Dialer(host)(ctx, address)
	}))
}

// startProxy starts a proxy on a host, and returns its address.
func (w *watchWorld) startProxy(host string, maxBehind int64) string {
	m := new(meter)
	w.meters = append(w.meters, m)
	p, err := proxy.New(proxy.Config{
		Endpoints:      []string{memberAddress(0), memberAddress(1), memberAddress(2)},
		Client:         []client.Option{client.WithGRPC(w.dialer(host)), client.WithGRPC(m.options()...)},
		MaxBehindBytes: maxBehind,
	})
	must.OK(w.t, err)
	place := w.group.Bed.Add(host)
	served := make(chan error, 1)
	go func() { served <- p.Serve(place.Listener) }()
	synctest.Wait() // Close must not overtake Serve
	w.t.Cleanup(func() {
		p.Close(w.t.Context())
		must.OK(w.t, <-served)
	})
	return place.Address
}

// put writes keys in one revision. Only one goroutine at a time may write.
func (w *watchWorld) put(size int, keys ...string) {
	var puts []*rpcpb.RequestOp
	for _, key := range keys {
		puts = append(puts, client.OpPut(key, string(make([]byte, size))).Request())
	}
	w.write(&rpcpb.TxnRequest{Success: puts}, func() { w.store.put(keys...) })
}

// deletePrefix deletes keys in one revision.
func (w *watchWorld) deletePrefix(prefix string) {
	op := client.OpDelete(prefix, client.WithPrefix()).Request()
	w.write(&rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{op}}, func() { w.store.deletePrefix(prefix) })
}

// write sends a transaction to a member, past the proxies, and calls record for the model.
func (w *watchWorld) write(req *rpcpb.TxnRequest, record func()) {
	resp, err := services.NewKVClient(w.group.Node(0).Conn()).Txn(w.t.Context(), req)
	w.mu.Lock()
	defer w.mu.Unlock()
	record()
	if rev := resp.GetHeader().GetRevision(); rev != w.store.rev {
		w.t.Errorf("a write has revision %d, want %d: %v", rev, w.store.rev, err)
	}
}

// compact compacts the history, except for the given number of revisions.
func (w *watchWorld) compact(keep int64) {
	w.mu.Lock()
	rev, before := w.store.rev-keep, w.store.compacted
	w.store.compacted = max(before, rev)
	w.mu.Unlock()
	if rev <= before {
		return
	}
	if _, err := w.group.Node(0).Client().Compact(w.t.Context(), rev); err != nil {
		w.t.Error(err)
	}
}

// head returns the revision of the last write that has returned.
func (w *watchWorld) head() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.store.rev
}

// background calls step again and again, until stop is called or the test has failed.
func (w *watchWorld) background(step func()) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil && !w.t.Failed() {
			step()
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	w.t.Cleanup(stop)
	return stop
}

// await waits until done, which it calls with w.mu held, returns true.
func (w *watchWorld) await(what string, done func() bool) {
	w.t.Helper()
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		w.mu.Lock()
		ok := done()
		w.mu.Unlock()
		switch {
		case w.t.Failed():
			w.t.FailNow()
		case ok:
			return
		case time.Since(begin) > patience:
			w.t.Fatalf("no %s within %v", what, patience)
		}
	}
}

// watchClient is a client with one stream at a time. watchWorld.mu guards modelStream and pausedUntil.
type watchClient struct {
	world  *watchWorld
	conn   *grpc.ClientConn
	stream services.Watch_WatchClient
	hangUp func()
	modelStream
	pausedUntil time.Time
}

// connect returns a client with a stream to an address.
func (w *watchWorld) connect(address string) *watchClient {
	c := &watchClient{world: w}
	c.open(address)
	w.t.Cleanup(func() { c.hangUp() })
	return c
}

func (c *watchClient) open(address string) {
	t := c.world.t
	// With a fixed window, a client that does not read soon blocks its server.
	conn, err := grpc.NewClient("passthrough:///"+address, c.world.dialer("client"), grpc.WithStaticStreamWindowSize(64<<10),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	must.OK(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	c.conn = conn
	c.modelStream = modelStream{live: map[int64]*modelWatcher{}}
	c.stream, err = services.NewWatchClient(conn).Watch(ctx)
	var reader sync.WaitGroup
	c.hangUp = func() {
		cancel()
		reader.Wait()
		_ = conn.Close() // fails only if it is closed
	}
	must.OK(t, err)
	reader.Go(func() {
		if err := c.read(ctx); ctx.Err() == nil {
			t.Error(err)
		}
	})
}

// read passes the responses to the model, until the stream fails or breaks a promise.
func (c *watchClient) read(ctx context.Context) error {
	for {
		r, err := c.stream.Recv()
		if err != nil {
			return err
		}
		c.world.mu.Lock()
		err = c.receive(r, c.world.store.compacted)
		pause := time.Until(c.pausedUntil)
		c.world.mu.Unlock()
		if err != nil {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
}

// reconnect breaks the stream, and resumes its watchers at an address.
func (c *watchClient) reconnect(address string) {
	c.hangUp()
	watchers := append(slices.Collect(maps.Values(c.live)), c.creating...)
	c.open(address)
	for _, w := range watchers {
		if w.partial = nil; !w.closing && !w.dead {
			c.request(w)
		}
	}
}

// watch starts a watcher, whose request must have an id.
func (c *watchClient) watch(req *rpcpb.WatchCreateRequest) *modelWatcher {
	w := &modelWatcher{req: req, first: req.StartRevision, next: req.StartRevision}
	c.world.mu.Lock()
	c.world.watchers = append(c.world.watchers, w)
	c.world.mu.Unlock()
	c.request(w)
	return w
}

func (c *watchClient) request(w *modelWatcher) {
	req := proto.CloneOf(w.req)
	c.world.mu.Lock()
	req.StartRevision = w.next
	c.creating = append(c.creating, w)
	c.world.mu.Unlock()
	c.send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: req}})
}

// cancel cancels the watchers for which which returns true.
func (c *watchClient) cancel(which func(*modelWatcher) bool) {
	c.world.mu.Lock()
	watchers := slices.DeleteFunc(c.wanted(), func(w *modelWatcher) bool { return !which(w) })
	for _, w := range watchers {
		w.closing = true
	}
	c.world.mu.Unlock()
	for _, w := range watchers {
		req := &rpcpb.WatchCancelRequest{WatchId: w.req.WatchId}
		c.send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CancelRequest{CancelRequest: req}})
	}
}

// wanted returns the watchers that the client has not canceled. watchWorld.mu is held.
func (c *watchClient) wanted() []*modelWatcher {
	all := append(slices.Collect(maps.Values(c.live)), c.creating...)
	return slices.DeleteFunc(all, func(w *modelWatcher) bool { return w.closing })
}

// ask requests progress, and returns the number of earlier notifications.
func (c *watchClient) ask() (notices int) {
	c.world.mu.Lock()
	notices = c.notices
	c.world.mu.Unlock()
	c.send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_ProgressRequest{ProgressRequest: new(rpcpb.WatchProgressRequest)}})
	return notices
}

// askOnce requests progress once, and waits for an answer with at least the given revision.
func (c *watchClient) askOnce(when string, rev int64) {
	c.world.t.Helper()
	before := c.ask()
	c.world.await(fmt.Sprintf("answer at revision %d %s", rev, when), func() bool { return c.notices > before && c.newest >= rev })
}

// pause lets the client read at most one response for a while.
func (c *watchClient) pause(d time.Duration) {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.pausedUntil = time.Now().Add(d)
}

func (c *watchClient) send(r *rpcpb.WatchRequest) { must.OK(c.world.t, c.stream.Send(r)) }
