package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// page returns an HTTP page of a proxy.
func page(t *testing.T, address, path string) string {
	t.Helper()
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.Get("http://" + address + path)
	must.OK(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must.OK(t, err)
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// Serializable reads come from the cache, and are never older than what the client has written or read before.
func TestReads(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, nil)
	c, ctx := connect(t, address), testnode.Context(t)
	get := func(opts ...client.GetOption) string {
		t.Helper()
		r, err := c.Get(ctx, "k", append(opts, client.WithSerializable())...)
		must.OK(t, err)
		if len(r.Kvs) == 0 {
			return ""
		}
		return string(r.Kvs[0].Value)
	}
	for i := range 5 {
		value := fmt.Sprint(i)
		_, err := c.Put(ctx, "k", value)
		must.OK(t, err)
		for range 5 {
			want(t, "after a write", get(), value)
		}
		_, err = n.Client().Put(ctx, "k", value+"'")
		must.OK(t, err)
		for get() != value+"'" { // the watch invalidates the answer
		}
	}
	if text := page(t, address, "/proxy/metrics"); !strings.Contains(text, "etcd_grpc_proxy_cache_hits_total") || strings.Contains(text, "etcd_grpc_proxy_cache_hits_total 0\n") {
		t.Errorf("no read came from the cache:\n%s", text)
	}
	want(t, "health", page(t, address, "/health"), "200 {\"health\":\"true\",\"reason\":\"\"}\n")
	for _, path := range []string{"/v1/kv/k", "/v3/kv/range"} { // the answer names what serves them
		if text := page(t, address, path); !strings.HasPrefix(text, "404 {") || !strings.Contains(text, "send the request to a member") {
			t.Errorf("%s: %s", path, text)
		}
	}
	want(t, "health of the proxy", page(t, address, "/proxy/health"), "200 {\"health\":\"true\",\"reason\":\"\"}\n")
}

// A client sees neither through a shared watch nor through the cache what its user may not read, also after a
// permission was revoked.
func TestPermissions(t *testing.T) {
	ctx, cfg := testnode.Context(t), embed.NewTestConfig(t.TempDir())
	cfg.BcryptCost = 4
	n, err := embed.Start(ctx, cfg)
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, n.Close()) })
	must.OK(t, n.WaitReady(ctx))
	address, admin := serve(t, []*embed.Node{n}, nil), n.Client().Users()
	for _, user := range []string{"root", "ann", "bob"} {
		_, err := admin.Add(ctx, user, user+"-secret")
		must.OK(t, err)
		_, err = admin.AddRole(ctx, user)
		must.OK(t, err)
		_, err = admin.GrantRole(ctx, user, user)
		must.OK(t, err)
	}
	_, err = admin.Grant(ctx, "ann", client.PermitReadWrite, "a/", client.WithPrefix())
	must.OK(t, err)
	_, err = admin.Enable(ctx)
	must.OK(t, err)
	users := map[string]*client.Client{}
	for _, user := range []string{"root", "ann", "bob"} {
		users[user] = connect(t, address, client.WithCredentials(user, user+"-secret"))
	}
	watchers := map[string]*client.Watcher{}
	for _, user := range []string{"root", "ann"} {
		for range 4 { // the last ones come from the cache
			_, err := users[user].Get(ctx, "a/", client.WithPrefix(), client.WithSerializable())
			must.OK(t, err)
		}
		watchers[user] = users[user].Watch(ctx, "a/", client.WithPrefix(), client.WithCreatedNotify())
		_, err := watchers[user].Next(ctx)
		must.OK(t, err)
	}
	denied := func(user string) {
		t.Helper()
		if r, err := users[user].Get(ctx, "a/", client.WithPrefix(), client.WithSerializable()); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("%s reads %v, %v", user, r, err)
		}
		if r, err := users[user].Watch(ctx, "a/", client.WithPrefix()).Next(ctx); !errors.Is(err, errs.ErrPermissionDenied) {
			t.Errorf("%s watches %v, %v", user, r, err)
		}
	}
	denied("bob")
	if r, err := connect(t, address).Get(ctx, "a/", client.WithPrefix(), client.WithSerializable()); !errors.Is(err, errs.ErrUserEmpty) {
		t.Errorf("nobody reads %v, %v", r, err)
	}
	_, err = users["ann"].Put(ctx, "a/1", "x")
	must.OK(t, err)
	for _, user := range []string{"root", "ann"} {
		if got := read(t, watchers[user], 1); !strings.HasPrefix(got, "a/1=x@") {
			t.Errorf("%s got %s", user, got)
		}
	}
	_, err = users["root"].Users().Revoke(ctx, "ann", "a/", client.WithPrefix())
	must.OK(t, err)
	if r, err := watchers["ann"].Next(ctx); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("after the permission was revoked: %v, %v", r, err)
	}
	denied("ann")
}

// Renewals of many clients share a stream. One that is refused does not end the others.
func TestRenewals(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, nil)
	ctx := testnode.Context(t)
	lease, err := n.Client().Grant(ctx, 600)
	must.OK(t, err)
	var all []*client.Client
	for range 5 {
		all = append(all, connect(t, address))
	}
	for _, c := range all {
		k := c.KeepAlive(ctx, client.LeaseID(lease.ID))
		r := <-k.Renewed()
		if r.ID != lease.ID || r.TTL != 600 {
			t.Errorf("renewal: %v", r)
		}
		if _, err := c.KeepAliveOnce(ctx, client.LeaseID(lease.ID)); err != nil {
			t.Error(err)
		}
		if _, err := c.KeepAliveOnce(ctx, 4711); !errors.Is(err, errs.ErrLeaseNotFound) {
			t.Errorf("missing lease: %v", err)
		}
	}
}

// Clients in a namespace use keys without the prefix, and get no others.
func TestNamespace(t *testing.T) {
	n := testnode.Start(t)
	c := connect(t, serve(t, []*embed.Node{n}, func(cfg *proxy.Config) { cfg.Namespace = "app/" }))
	ctx := testnode.Context(t)
	w := c.Watch(ctx, "", client.WithPrefix(), client.WithRev(1))
	_, err := n.Client().Put(ctx, "other", "x")
	must.OK(t, err)
	r, err := c.Put(ctx, "k", "v")
	must.OK(t, err)
	want(t, "watch", read(t, w, 1), fmt.Sprintf("k=v@%d", r.Header.Revision))
	for range 4 {
		all, err := c.Get(ctx, "", client.WithPrefix(), client.WithSerializable())
		must.OK(t, err)
		if len(all.Kvs) != 1 || string(all.Kvs[0].Key) != "k" {
			t.Errorf("keys: %v", all.Kvs)
		}
	}
	stored, err := n.Client().Get(ctx, "app/k")
	must.OK(t, err)
	if stored.Count != 1 {
		t.Error("the key has no prefix")
	}
	leader, err := services.NewElectionClient(c.Conn()).Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("e")})
	must.OK(t, err)
	stored, err = n.Client().Get(ctx, "app/"+string(leader.Leader.Key))
	must.OK(t, err)
	if stored.Count != 1 {
		t.Errorf("the key %q of the leader has no prefix", leader.Leader.Key)
	}
}

// Proxies that register are the members that clients see, until they close.
func TestRegistration(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	var address string
	for _, url := range []string{"10.0.0.1:1", "10.0.0.2:1"} {
		address = serve(t, []*embed.Node{n}, func(cfg *proxy.Config) {
			cfg.ResolverPrefix, cfg.ResolverTTL, cfg.AdvertiseURL = "proxies", 60, url
		})
	}
	c := connect(t, address)
	for {
		list, err := c.MemberList(ctx)
		must.OK(t, err)
		if len(list.Members) == 2 {
			want(t, "members", fmt.Sprint(list.Members[0].ClientURLs, list.Members[1].ClientURLs), "[10.0.0.1:1] [10.0.0.2:1]")
			return
		}
	}
}

// With authentication, a proxy registers as its own user. Clients get the list without the rights of that user.
func TestRegistrationAsUser(t *testing.T) {
	n := testnode.Start(t)
	ctx, users := testnode.Context(t), n.Client().Users()
	for _, name := range []string{"root", "proxy"} {
		_, err := users.AddRole(ctx, name)
		must.OK(t, err)
		_, err = users.Add(ctx, name, "secret")
		must.OK(t, err)
		_, err = users.GrantRole(ctx, name, name)
		must.OK(t, err)
	}
	_, err := users.Grant(ctx, "proxy", client.PermitReadWrite, "proxies/", client.WithPrefix())
	must.OK(t, err)
	_, err = users.Enable(ctx)
	must.OK(t, err)
	address := serve(t, []*embed.Node{n}, func(cfg *proxy.Config) {
		cfg.ResolverPrefix, cfg.ResolverTTL, cfg.AdvertiseURL = "proxies", 60, "10.0.0.1:1"
		cfg.Registrar = []client.Option{client.WithCredentials("proxy", "secret")}
	})
	c := connect(t, address)
	for found := false; !found; {
		list, err := c.MemberList(ctx)
		must.OK(t, err)
		found = len(list.Members) == 1 && list.Members[0].ClientURLs[0] == "10.0.0.1:1"
	}
	if r, err := c.Get(ctx, "proxies/", client.WithPrefix()); err == nil {
		t.Errorf("a client without a user reads %v", r.Kvs)
	}
}

// A watch that needs compacted events ends like that of a member. Refused requests have the reasons that clients
// compare.
func TestRefusedWatches(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, nil)
	c, ctx := connect(t, address), testnode.Context(t)
	for range 5 {
		_, err := c.Put(ctx, "k", "v")
		must.OK(t, err)
	}
	r, err := c.Put(ctx, "k", "v")
	must.OK(t, err)
	_, err = c.Compact(ctx, r.Header.Revision)
	must.OK(t, err)
	var compacted *client.CompactedError
	if _, err := c.Watch(ctx, "k", client.WithRev(2)).Next(ctx); !errors.As(err, &compacted) || compacted.CompactRevision != r.Header.Revision {
		t.Errorf("compacted: %v", err)
	}
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	s, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	for _, x := range []struct {
		req    *rpcpb.WatchCreateRequest
		id     int64
		reason string
	}{
		{&rpcpb.WatchCreateRequest{Key: []byte("a"), WatchId: 7}, 7, ""},
		{&rpcpb.WatchCreateRequest{Key: []byte("a"), WatchId: 7}, -1, "mvcc: duplicate watch ID provided on the WatchStream"},
		{&rpcpb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}, -1, "mvcc: watcher range is empty"},
		{&rpcpb.WatchCreateRequest{Key: []byte("b"), StartRevision: -1}, -1, "etcdserver: mvcc: required revision has been compacted"},
		{&rpcpb.WatchCreateRequest{Key: []byte("b")}, 0, ""},
	} {
		must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: x.req}}))
		r, err := s.Recv()
		must.OK(t, err)
		if !r.Created || r.WatchId != x.id || r.CancelReason != x.reason || r.Canceled != (x.reason != "") {
			t.Errorf("%v: %v", x.req, r)
		}
	}
	if err := conn.Invoke(ctx, "/other.Service/Method", new(rpcpb.StatusRequest), new(rpcpb.StatusResponse)); status.Code(err) != codes.Unimplemented {
		t.Errorf("unknown method: %v", err)
	}
}

// A client that does not read gets all events later, and does not delay others.
func TestSlowClient(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, func(cfg *proxy.Config) { cfg.MaxBehindBytes = 512 << 10 })
	c, ctx := connect(t, address), testnode.Context(t)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10))
	must.OK(t, err)
	defer conn.Close()
	slow, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	must.OK(t, slow.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = slow.Recv()
	must.OK(t, err)
	quick := c.Watch(ctx, "k", client.WithCreatedNotify())
	_, err = quick.Next(ctx)
	must.OK(t, err)
	const events, size = 40, 64 << 10 // more than a slow client may be behind
	var revs []int64
	for range events {
		r, err := c.Put(ctx, "k", strings.Repeat("x", size))
		must.OK(t, err)
		revs = append(revs, r.Header.Revision)
		if got := read(t, quick, 1); !strings.HasSuffix(got, fmt.Sprintf("@%d", r.Header.Revision)) {
			t.Fatalf("quick client: %s", got[max(0, len(got)-20):])
		}
	}
	for len(revs) > 0 {
		r, err := slow.Recv()
		must.OK(t, err)
		for _, e := range r.Events {
			if e.Kv.ModRevision != revs[0] {
				t.Fatalf("slow client got revision %d, want %d", e.Kv.ModRevision, revs[0])
			}
			revs = revs[1:]
		}
	}
}

// Close ends the streams of clients, which they continue elsewhere, and refuses new calls.
func TestClose(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	p, address, served := begin(t, []*embed.Node{n}, nil)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	s, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = s.Recv()
	must.OK(t, err)
	p.Close(context.Background()) // returns although the client stays
	must.OK(t, <-served)
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("stream after Close: %v", err)
	}
}

// Renewals are answered in the order of the requests, also for leases that do not exist.
func TestOrderOfRenewals(t *testing.T) {
	n := testnode.Start(t)
	ctx := testnode.Context(t)
	for _, id := range []client.LeaseID{10, 20} {
		_, err := n.Client().Grant(ctx, 600, client.WithLeaseID(id))
		must.OK(t, err)
	}
	conn, err := grpc.NewClient(serve(t, []*embed.Node{n}, nil), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	s, err := services.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	must.OK(t, err)
	order := []int64{10, 99, 20, 10, 10, -7, 20, 99}
	for _, id := range order {
		must.OK(t, s.Send(&rpcpb.LeaseKeepAliveRequest{ID: id}))
	}
	must.OK(t, s.CloseSend())
	for i, id := range order {
		r, err := s.Recv()
		must.OK(t, err)
		if r.ID != id || (r.TTL == 600) != (id == 10 || id == 20) {
			t.Errorf("answer %d: %v, want lease %d", i, r, id)
		}
	}
	if _, err := s.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last answer: %v", err)
	}
}

// Without a leader, the streams of clients that require one end, and others stay.
func TestRequiredLeader(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	nodes := testnode.Cluster(t, 3, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
	ctx := testnode.Context(t)
	conn, err := grpc.NewClient(serve(t, nodes, nil), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	var streams []services.Watch_WatchClient
	for _, ctx := range []context.Context{metadata.AppendToOutgoingContext(ctx, "hasleader", "true"), ctx} {
		s, err := services.NewWatchClient(conn).Watch(ctx)
		must.OK(t, err)
		must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}))
		_, err = s.Recv()
		must.OK(t, err)
		streams = append(streams, s)
	}
	must.OK(t, nodes[1].Close())
	must.OK(t, nodes[2].Close())
	if _, err := streams[0].Recv(); grpcerr.FromStatus(err) != errs.ErrNoLeader {
		t.Errorf("stream that requires a leader: %v", err)
	}
	must.OK(t, streams[1].Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CancelRequest{CancelRequest: new(rpcpb.WatchCancelRequest)}}))
	if r, err := streams[1].Recv(); err != nil || !r.Canceled {
		t.Errorf("other stream: %v, %v", r, err)
	}
}

// If the proxy cannot reach the members, its clients learn that, and that a write was not applied.
func TestUnreachableMembers(t *testing.T) {
	retry := client.DefaultRetryPolicy()
	retry.MaxAttempts = 1
	address := serve(t, nil, func(cfg *proxy.Config) {
		cfg.Endpoints, cfg.Client = []string{"http://a:1", "http://b:1"}, []client.Option{
			client.WithRetry(retry), client.WithDialer(func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no route") }),
		}
	})
	c, ctx := connect(t, address, client.WithRetry(retry)), testnode.Context(t)
	_, put := c.Put(ctx, "k", "v")
	_, get := c.Get(ctx, "k")
	_, grant := c.Grant(ctx, 10)
	for name, err := range map[string]error{"put": put, "get": get, "grant": grant} {
		if !errors.Is(err, errs.ErrUnreachable) || errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
