package proxy_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/proxy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve starts a proxy for the nodes, and returns its address. change may change its configuration.
func serve(t *testing.T, nodes []*embed.Node, change func(*proxy.Config)) string {
	t.Helper()
	p, address, served := begin(t, nodes, change)
	t.Cleanup(func() {
		p.Close(t.Context()) // it has ended, so that Close does not wait for clients
		must.OK(t, <-served)
	})
	return address
}

// begin is like serve, but the caller closes the proxy. Then served has the result of its Serve.
func begin(t *testing.T, nodes []*embed.Node, change func(*proxy.Config)) (p *proxy.Proxy, address string, served chan error) {
	t.Helper()
	cfg := proxy.Config{}
	for i := range nodes {
		cfg.Endpoints = append(cfg.Endpoints, fmt.Sprintf("http://node%d:2379", i))
	}
	cfg.Client = []client.Option{client.WithGRPC(grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		var i int
		if _, err := fmt.Sscanf(address, "node%d:", &i); err != nil {
			return nil, err
		}
		return nodes[i].Dialer()(ctx, address)
	}))}
	if change != nil {
		change(&cfg)
	}
	p, err := proxy.New(cfg)
	must.OK(t, err)
	ln, err := net.Listen("tcp", testport.Address(t))
	must.OK(t, err)
	served = make(chan error, 1)
	go func() { served <- p.Serve(ln) }()
	return p, ln.Addr().String(), served
}

// connect returns a client of an address.
func connect(t *testing.T, address string, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New([]string{address}, opts...)
	must.OK(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// text returns events as text.
func text(events []*kvpb.Event) string {
	var all []string
	for _, e := range events {
		s := fmt.Sprintf("%s=%s@%d", e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
		if e.Type == kvpb.Event_DELETE {
			s = fmt.Sprintf("-%s@%d", e.Kv.Key, e.Kv.ModRevision)
		}
		if e.PrevKv != nil {
			s += fmt.Sprintf("(%s)", e.PrevKv.Value)
		}
		all = append(all, s)
	}
	return strings.Join(all, " ")
}

// read returns the next n events of a watcher as text.
func read(t *testing.T, w *client.Watcher, n int) string {
	t.Helper()
	var events []*kvpb.Event
	for len(events) < n {
		r, err := w.Next(testnode.Context(t))
		must.OK(t, err)
		events = append(events, r.Events...)
	}
	return text(events)
}

func want(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

// Watches through the proxy deliver what those of a member do.
func TestWatch(t *testing.T) {
	n := testnode.Start(t)
	c := connect(t, serve(t, []*embed.Node{n}, nil))
	ctx := testnode.Context(t)
	first, err := c.Put(ctx, "a/1", "x")
	must.OK(t, err)
	rev := first.Header.Revision
	now := c.Watch(ctx, "a/", client.WithPrefix(), client.WithCreatedNotify())
	_, err = now.Next(ctx)
	must.OK(t, err)
	old := c.Watch(ctx, "a/", client.WithPrefix(), client.WithRev(rev), client.WithPrevKV())
	one := c.Watch(ctx, "a/2", client.WithRev(1), client.WithoutPuts())
	_, err = c.Put(ctx, "a/1", "y")
	must.OK(t, err)
	_, err = c.Put(ctx, "a/2", "z")
	must.OK(t, err)
	_, err = c.Put(ctx, "b", "other")
	must.OK(t, err)
	_, err = n.Client().Delete(ctx, "a/", client.WithPrefix())
	must.OK(t, err)
	events := func(format string) string {
		return strings.NewReplacer("R0", fmt.Sprint(rev), "R1", fmt.Sprint(rev+1), "R2", fmt.Sprint(rev+2), "R4", fmt.Sprint(rev+4)).Replace(format)
	}
	want(t, "now", read(t, now, 4), events("a/1=y@R1 a/2=z@R2 -a/1@R4 -a/2@R4"))
	want(t, "old", read(t, old, 5), events("a/1=x@R0 a/1=y@R1(x) a/2=z@R2 -a/1@R4(y) -a/2@R4(z)"))
	want(t, "one", read(t, one, 1), events("-a/2@R4"))
	for _, w := range []*client.Watcher{now, old, one} {
		w.RequestProgress()
		r, err := w.Next(ctx)
		must.OK(t, err)
		if !r.IsProgress() || r.Revision != rev+4 {
			t.Errorf("progress: %v", r)
		}
	}
}

// Many watchers at once get all events in order although their requests begin at different revisions.
func TestSharedWatch(t *testing.T) {
	testenv.SkipLong(t)
	nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
	address := serve(t, nodes, nil)
	ctx := testnode.Context(t)
	const keys = 50
	var watchers []*client.Watcher
	for range 10 {
		c := connect(t, address)
		for i := range 10 {
			opts := []client.WatchOption{client.WithPrefix()}
			if i%2 == 0 {
				opts = append(opts, client.WithRev(1))
			} else {
				opts = append(opts, client.WithCreatedNotify())
			}
			w := c.Watch(ctx, "k", opts...)
			if i%2 != 0 {
				_, err := w.Next(ctx)
				must.OK(t, err)
			}
			watchers = append(watchers, w)
		}
	}
	c := connect(t, address)
	var expected []string
	for i := range keys {
		r, err := c.Put(ctx, "k", fmt.Sprint(i))
		must.OK(t, err)
		expected = append(expected, fmt.Sprintf("k=%d@%d", i, r.Header.Revision))
	}
	for i, w := range watchers {
		got := strings.Fields(read(t, w, keys))
		if !slices.Equal(got, expected) {
			t.Fatalf("watcher %d: %v", i, got)
		}
	}
}

// A signal can close a proxy before its goroutines for the listeners have started. The race detector checks this.
func TestCloseBesideStartOfServe(t *testing.T) {
	for range 50 {
		p := must.Get(proxy.New(proxy.Config{Endpoints: []string{testport.Address(t)}}))(t)
		served := make(chan error, 2)
		for _, serve := range []func(net.Listener) error{p.Serve, p.ServePages} {
			ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
			go func() { served <- serve(ln) }()
		}
		p.Close(t.Context())
		must.OK(t, <-served, <-served)
	}
}
