package main

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/proxy"
)

// A session with the default TTL outlasts a restart at any moment between two renewals, even if another client delays
// the stop, and the start takes 2 s.
func TestSessionOutlastsRestartOfProxy(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		const address = "proxy:1"
		var network transport.MemoryNetwork
		toMember := client.WithGRPC(grpc.WithContextDialer(testnode.Start(t).Dialer()))
		start := func() *proxy.Proxy {
			p := must.Get(proxy.New(proxy.Config{Endpoints: []string{"node:1"}, Client: []client.Option{toMember}}))(t)
			ln := must.Get(network.Listen(address))(t)
			go func() { _ = p.Serve(ln) }()
			return p
		}
		p := start()
		defer func() { stopProxy(p.Close) }()
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return network.Dial(ctx, address) }
		c := must.Get(client.New([]string{address}, client.WithDialer(dial)))(t)
		defer c.Close()

		for age := time.Millisecond; age < 4*time.Second; age += 400 * time.Millisecond {
			session := must.Get(concurrency.NewSession(t.Context(), c))(t)
			time.Sleep(age)
			silent := must.Get(network.Dial(t.Context(), address))(t)
			must.Get(io.WriteString(silent, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))(t)
			synctest.Wait()
			stopProxy(p.Close)
			_ = silent.Close()
			time.Sleep(2 * time.Second)
			p = start()
			select {
			case <-session.Done():
				t.Fatalf("a restart %v after the grant has ended the session", age)
			case <-time.After(15 * time.Second):
			}
			must.OK(t, session.Close())
		}
	})
}
