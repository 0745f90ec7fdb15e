package mirror_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// proxied returns a client of a proxy with the namespace one/, and a function that restarts the proxy with another.
func proxied(t *testing.T, n *embed.Node) (c *client.Client, restart func(namespace string)) {
	member := client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dialer()(ctx, address) })
	var address atomic.Value
	stop := func() {}
	t.Cleanup(func() { stop() })
	restart = func(namespace string) {
		p := must.Get(proxy.New(proxy.Config{Endpoints: []string{"member:1"}, Namespace: namespace, Client: []client.Option{member}}))(t)
		ln := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		address.Store(ln.Addr().String())
		stop()
		served := make(chan error, 1)
		go func() { served <- p.Serve(ln) }()
		stop = func() {
			now, cancel := context.WithCancel(t.Context())
			cancel()
			p.Close(now)
			<-served
		}
	}
	restart("one/")
	c = must.Get(client.New([]string{"proxy:1"}, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address.Load().(string))
	})))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c, restart
}

func TestProxyRestartsInAnotherNamespace(t *testing.T) {
	testenv.SkipLong(t)
	for _, c := range []struct{ side, namespace, progress string }{
		{"source", "", ""}, {"source", "two/", "note"},
		{"destination", "", ""}, {"destination", "two/", ""}, {"destination", "two/", "note"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			p := newPair(t)
			from, restart := proxied(t, p.from)
			to, restartTo := proxied(t, p.to)
			if c.side == "destination" {
				restart = restartTo
			}
			p.put(t, p.from, "one/s/a=1", c.namespace+"s/a=foreign")
			p.put(t, p.to, c.namespace+"s/a=foreign")
			ended := p.start(t, mirror.New(from, to, mirror.Keys("s/"), mirror.Progress(c.progress), mirror.WithoutRecord()))
			p.equal(t, "one/s/", "one/s/")

			// The same namespace is no reason to stop, and the mirror catches up with a backlog.
			restart("one/")
			for i := range 70 {
				p.put(t, p.from, fmt.Sprint("one/s/b=", i))
			}
			p.equal(t, "one/s/", "one/s/")

			before := p.read(t, p.to, "one/s/")
			restart(c.namespace)
			p.del(t, p.from, "one/s/a")
			p.del(t, p.from, c.namespace+"s/a")
			got, want := fmt.Sprint(<-ended), fmt.Sprintf(`its namespace is %q, but was "one/"`, c.namespace)
			if !strings.Contains(got, want) || !strings.Contains(got, ": the "+c.side) {
				t.Errorf("got %s, want %s", got, want)
			}
			if !maps.Equal(before, p.read(t, p.to, "one/s/")) || p.read(t, p.to, c.namespace+"s/")["a"] != "foreign" {
				t.Errorf("the destination has %v", p.read(t, p.to, ""))
			}
		})
	}
}

// A condition on a copied key needs the permission to read it, which a mirror with From may lack.
func TestWithoutRecordOfWriteOnlyUser(t *testing.T) {
	p := newPair(t)
	shop, users := p.tenant(t), p.to.Client().Users()
	must.Get(users.Grant(p.ctx, "shop", client.PermitWrite, "s/", client.WithPrefix()))(t)
	must.Get(users.Grant(p.ctx, "shop", client.PermitReadWrite, "\x00mirror/", client.WithPrefix()))(t)
	p.put(t, p.from, "s/a=1", "s/a=2")
	last := must.Get(p.from.Client().Put(p.ctx, "s/a", "3"))(t).Header.Revision
	p.reach(t, mirror.New(p.from.Client(), shop, mirror.Keys("s/"), mirror.WithoutRecord(), mirror.From(2)), last)
	p.equal(t, "s/", "s/")
}

func TestWarningOfReplacedDestination(t *testing.T) {
	for _, progress := range []string{"", "note"} {
		t.Run("progress "+progress, func(t *testing.T) {
			p := &pair{testnode.Context(t), twin(t), twin(t)}
			p.put(t, p.from, "s/a=1")
			conn := new(switching)
			conn.Store(p.to)
			warnings := make(chan string, 10)
			m := mirror.New(p.from.Client(), clientOf(t, conn), mirror.Keys("s/"), mirror.Progress(progress),
				mirror.WithoutRecord(), mirror.OnWarning(func(text string) { warnings <- text }))
			ended := p.start(t, m)
			p.equal(t, "s/", "s/")

			p.to = twin(t)
			conn.Store(p.to)
			p.put(t, p.from, "s/b=2")
			if progress == "" {
				p.equal(t, "s/b", "s/b")
			} else {
				<-ended
			}
			if len(warnings) != 1 || !strings.Contains(<-warnings, "the destination was restored or replaced") {
				t.Error("want one warning that the destination was replaced")
			}
		})
	}
}

func TestWarningOfDestinationThatLacksOnlyADeletion(t *testing.T) {
	p := &pair{testnode.Context(t), twin(t), twin(t)}
	conn := new(switching)
	conn.Store(p.to)
	warnings := make(chan string, 10)
	p.put(t, p.from, "s/a=1")
	p.start(t, mirror.New(p.from.Client(), clientOf(t, conn), mirror.Keys("s/"), mirror.WithoutRecord(),
		mirror.OnWarning(func(text string) { warnings <- text })))
	p.equal(t, "s/", "s/")
	p.put(t, p.from, "s/b=2")
	p.equal(t, "s/", "s/")

	// The restored destination has the last key that the mirror has put, at the same revision.
	restored := twin(t)
	lastPut := must.Get(p.to.Client().Get(p.ctx, "s/b"))(t).Kvs[0].ModRevision
	for range lastPut - 2 {
		p.put(t, restored, "s/a=1")
	}
	p.put(t, restored, "s/b=2")
	p.del(t, p.from, "s/a")
	p.equal(t, "s/", "s/")

	p.to = restored
	conn.Store(p.to)
	p.put(t, p.from, "s/c=3")
	p.equal(t, "s/c", "s/c")
	if len(warnings) != 1 || !strings.Contains(<-warnings, "the destination was restored or replaced") {
		t.Error("want one warning that the destination was replaced")
	}
}
