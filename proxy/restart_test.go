package proxy_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// replaceable is the network between a proxy and a member that another one can replace.
type replaceable struct {
	mu    sync.Mutex
	node  *embed.Node
	conns []net.Conn
}

func (r *replaceable) dial(ctx context.Context, address string) (net.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c, err := r.node.Dialer()(ctx, address)
	if err == nil {
		r.conns = append(r.conns, c)
	}
	return c, err
}

// replace ends all connections. Further ones are to n.
func (r *replaceable) replace(n *embed.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.node = n
	for _, c := range r.conns {
		_ = c.Close() // fails only if it is closed already
	}
	r.conns = nil
}

// If members start again without data, and so with lower revisions, new watches get all events, old ones end, and no
// answer is from the cache of before.
func TestMembersWithoutData(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, first := range []string{"watch", "read", "health"} { // what notices it
		t.Run(first, func(t *testing.T) {
			old, fresh, ctx := testnode.Start(t), testnode.Start(t), testnode.Context(t)
			link := &replaceable{node: old}
			address := serve(t, []*embed.Node{old}, func(cfg *proxy.Config) {
				cfg.Client = []client.Option{client.WithGRPC(grpc.WithContextDialer(link.dial))}
			})
			c := connect(t, address)
			read := func() string {
				r, err := c.Get(ctx, "k", client.WithSerializable())
				must.OK(t, err)
				if len(r.Kvs) == 0 {
					return ""
				}
				return string(r.Kvs[0].Value)
			}
			for range 20 {
				_, err := c.Put(ctx, "k", "old")
				must.OK(t, err)
			}
			for range 5 { // the last ones may come from the cache
				want(t, "value", read(), "old")
			}
			watched := watchStream(t, ctx, address)
			link.replace(fresh)
			switch first {
			case "read":
				_, err := c.Get(ctx, "other", client.WithSerializable())
				must.OK(t, err)
				want(t, "value of the new cluster", read(), "")
			case "health":
				ended(t, watched) // the proxy checks the cluster at an interval
			}
			w := c.Watch(ctx, "k", client.WithCreatedNotify())
			defer w.Close()
			_, err := w.Next(ctx)
			must.OK(t, err)
			_, err = fresh.Client().Put(ctx, "k", "new")
			must.OK(t, err)
			r, err := w.Next(ctx)
			must.OK(t, err)
			want(t, "events", text(r.Events), "k=new@2")
			want(t, "value after the event", read(), "new")
			if first != "health" {
				ended(t, watched)
			}
		})
	}
}

// watchStream watches the key k. The returned channel has the error that ends the stream.
func watchStream(t *testing.T, ctx context.Context, address string) <-chan error {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	t.Cleanup(func() { _ = conn.Close() }) // fails only if it is closed already
	s, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	create := &rpcpb.WatchCreateRequest{Key: []byte("k")}
	must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))
	_, err = s.Recv()
	must.OK(t, err)
	ended := make(chan error, 1)
	go func() { // ends with the stream
		_, err := s.Recv()
		ended <- err
	}()
	return ended
}

// ended waits until a watch stream has ended, and checks that its client will open another one.
func ended(t *testing.T, watched <-chan error) {
	t.Helper()
	if err := <-watched; status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "lower revisions") {
		t.Errorf("the old watch ended with %v", err)
	}
}
