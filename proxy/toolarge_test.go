package proxy_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// memberClient returns a client that reaches a member over gRPC, without a proxy.
func memberClient(t *testing.T, n *embed.Node, opts ...client.Option) *client.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dialer()(ctx, address) }
	return connect(t, "member:2379", append(opts, client.WithDialer(dial))...)
}

// A request that is too large or too deep has no unknown outcome, whichever limit it exceeds.
func TestTooLargeIsRefused(t *testing.T) {
	testenv.SkipLong(t)
	n, ctx := testnode.Start(t), testnode.Context(t)
	nodes, generous := []*embed.Node{n}, client.WithMaxSendBytes(10<<20)
	for name, c := range map[string]*client.Client{
		"in process":     n.Client(),
		"member":         memberClient(t, n, generous),
		"proxy":          connect(t, serve(t, nodes, nil), generous),
		"generous proxy": connect(t, serve(t, nodes, func(c *proxy.Config) { c.MaxRequestBytes = 10 << 20 }), generous),
	} {
		for _, size := range []int{1_700_000, 2_200_000} {
			_, err := c.Put(ctx, "k", strings.Repeat("x", size))
			if !errors.Is(err, errs.ErrRequestTooLarge) || errors.Is(err, client.ErrUnknownOutcome) {
				t.Errorf("%s, %d bytes: %v", name, size, err)
			}
		}
		for _, depth := range []int{200, 5001} {
			op := client.OpPut("k", "v")
			for range depth {
				op = client.OpTxn(nil, []client.Op{op}, nil)
			}
			_, err := c.Txn(ctx).Then(op).Commit()
			if !errors.Is(err, errs.ErrTooManyOps) || errors.Is(err, client.ErrUnknownOutcome) {
				t.Errorf("%s, %d levels: %v", name, depth, err)
			}
		}
	}
}

// A write whose response is too large was applied, even if that response has exactly the size of the request.
func TestTooLargeResponseIsNoRefusal(t *testing.T) {
	n, ctx := testnode.Start(t), testnode.Context(t)
	c := memberClient(t, n, client.WithMaxReceiveBytes(500))
	for size := 1000; size < 1080; size++ {
		must.Get(c.Put(ctx, "k", strings.Repeat("x", 1000)))(t)
		_, err := c.Put(ctx, "k", strings.Repeat("x", size), client.WithPrevKV())
		if !errors.Is(err, client.ErrUnknownOutcome) || errors.Is(err, errs.ErrRequestTooLarge) {
			t.Fatalf("%d bytes: %v", size, err)
		}
	}
}
