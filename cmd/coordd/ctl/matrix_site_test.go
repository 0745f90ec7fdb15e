package ctl_test

import (
	"cmp"
	"context"
	"errors"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
	"github.com/coordd/coordd/proxy/tcp"
)

// path describes how a program reaches a cluster. A call passes its parts in the order of the fields.
type path struct {
	name           string
	user           string // if it is empty, authentication is off
	namespace      string // of the client; commands have no flag for it, and get the option
	embedded       bool   // commands cannot embed a member, so they connect to it
	gateway        bool
	proxy          bool
	proxyNamespace string
	replica        bool

	archive string // the directory of the continuous archive, if the cell needs one
}

const (
	tenant   = "team"
	password = "secret" // of all users
)

// prefix returns what the path puts before each key.
func (p path) prefix() string { return p.proxyNamespace + p.namespace }

// site is a cluster of one voter, with all that a path needs.
type site struct {
	path
	group    *testnode.Group
	member   *embed.Node    // where the path ends
	endpoint string         // where it begins
	outside  *client.Client // of the voter: it uses full names, and may do everything
	other    *site          // the cluster at other:2379, or nil

	mu    sync.Mutex        // guards the fields below
	conns map[net.Conn]bool // those that are open
	down  bool
}

// startSite starts a site, which ends with the test.
func startSite(t testing.TB, p path) *site {
	s := &site{path: p, endpoint: "m0:2379", conns: map[net.Conn]bool{}}
	s.group = testnode.StartGroup(t, 1, func(cfg *embed.Config) {
		cfg.AdvertiseClientURLs = []string{"http://" + cfg.Name + ":2379"}
		cfg.Archive.URL = s.archive
	})
	s.group.AwaitLevel()
	s.member = s.group.Node(0)
	s.outside = s.member.Client()
	if p.replica {
		s.member = s.addMember(t, s.outside.MemberAddAsReplica)
		s.endpoint = "m1:2379"
	}
	if p.proxy {
		s.startProxy(t)
	}
	if p.gateway {
		s.startGateway(t)
	}
	s.addUsers(t)
	s.addNeighbors(t)
	return s
}

// addMember announces a member with add, and starts it.
func (s *site) addMember(t testing.TB, add func(context.Context, ...string) (*rpcpb.MemberAddResponse, error)) *embed.Node {
	ctx := testbed.Context(t)
	var present []int
	for i := range must.Get(s.outside.MemberList(ctx))(t).Members {
		present = append(present, i)
	}
	node := s.group.Node(s.group.Add(present, func(url string) { must.Get(add(ctx, url))(t) }))
	must.OK(t, node.WaitReady(ctx))
	return node
}

func (s *site) startProxy(t testing.TB) {
	cfg := proxy.Config{
		Endpoints:    []string{s.endpoint},
		Namespace:    s.proxyNamespace,
		AdvertiseURL: "http://proxy:2379",
		Client:       []client.Option{client.WithDialer(s.dial)},
	}
	p := must.Get(proxy.New(cfg))(t)
	s.prepend(t, "proxy:2379", p.Serve, p.Close)
}

func (s *site) startGateway(t testing.TB) {
	gateway := must.Get(tcp.New(tcp.Config{Targets: []string{s.endpoint}}))(t)
	// A socket would stop the virtual clock, and package tcp may get no exported name for its dialer.
	dialer := reflect.ValueOf(gateway).Elem().FieldByName("dialer")
	reflect.NewAt(dialer.Type(), dialer.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(s.dial))
	s.prepend(t, "gateway:2379", gateway.Serve, gateway.Close)
}

// prepend makes a server the beginning of the path.
func (s *site) prepend(t testing.TB, address string, serve func(net.Listener) error, stop func(context.Context)) {
	s.endpoint = address
	listener := s.group.Bed.Listen(address)
	served := make(chan error, 1)
	go func() { served <- serve(listener) }()
	t.Cleanup(func() {
		stop(t.Context())
		must.OK(t, <-served)
	})
}

// addUsers adds root, and the tenant if the path has one. The tenant owns the namespace, or else app/.
func (s *site) addUsers(t testing.TB) {
	ctx := testbed.Context(t)
	must.Get(s.outside.Users().Add(ctx, "root", password))(t)
	must.Get(s.outside.Users().GrantRole(ctx, "root", "root"))(t)
	if s.user != tenant {
		return
	}
	must.Get(s.outside.Users().Enable(ctx))(t)
	add := newCommand("m0:2379", "root", client.WithDialer(s.dial))
	must.OK(t, add.execute(ctx, "tenant add "+tenant+":"+password+" --keys 1000 --bytes 64MiB --prefix "+cmp.Or(s.prefix(), "app/")))
}

// addNeighbors writes the keys that a cell would meet with a range that is too wide, or with a wrong prefix.
func (s *site) addNeighbors(t testing.TB) {
	names := []string{s.prefix() + "app", s.prefix() + "app0"}
	for _, wrong := range []string{"", s.proxyNamespace, s.namespace} {
		if wrong != s.prefix() {
			names = append(names, wrong+"app/a", wrong+"app/from/a", wrong+"app/lock/1", wrong+"zone")
		}
	}
	for _, name := range names {
		must.Get(s.outside.Put(testbed.Context(t), name, "neighbor"))(t)
	}
}

// dial opens the connections of clients and proxies.
func (s *site) dial(ctx context.Context, network, address string) (net.Conn, error) {
	open := s.group.Bed.Dialer("client")
	switch address {
	case "m0:2379":
		open = s.group.Node(0).Dialer()
	case "m1:2379":
		open = s.group.Node(1).Dialer()
	case "other:2379":
		return s.other.dial(ctx, network, s.other.endpoint)
	}
	conn, err := open(ctx, address)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return nil, errors.Join(syscall.ECONNREFUSED, conn.Close())
	}
	s.conns[conn] = true
	return siteConn{conn, s}, nil
}

// siteConn leaves its site when it is closed, because each connection has large buffers.
type siteConn struct {
	net.Conn
	site *site
}

func (c siteConn) Close() error {
	c.site.mu.Lock()
	defer c.site.mu.Unlock()
	delete(c.site.conns, c.Conn)
	return c.Conn.Close()
}

// duringOutage breaks all connections of clients and proxies, and refuses new ones while f runs.
func (s *site) duringOutage(f func()) {
	s.setDown(true)
	defer s.setDown(false)
	f()
}

func (s *site) setDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
	for conn := range s.conns {
		_ = conn.Close() // its user gets the error
	}
}

// options returns the options of a client that dials the path.
func (s *site) options() []client.Option {
	opts := []client.Option{client.WithDialer(s.dial)}
	if s.namespace != "" {
		opts = append(opts, namespace.Option(s.namespace))
	}
	return opts
}

// connect returns a new client on the path. loss may be nil.
func (s *site) connect(t testing.TB, user string, loss *replyLoss, opts ...client.Option) (c *client.Client) {
	if user != "" {
		opts = append(opts, client.WithCredentials(user, password))
	}
	if s.embedded {
		conn := s.member.Conn()
		if s.namespace != "" {
			conn = namespace.Conn(conn, s.namespace)
		}
		if loss != nil {
			conn = lossyConn{conn, loss}
		}
		c = must.Get(client.NewFromConn(conn, append(opts, client.WithDialer(s.dial))...))(t)
	} else {
		if loss != nil {
			opts = append(opts, loss.option())
		}
		c = must.Get(client.New([]string{s.endpoint}, append(s.options(), opts...)...))(t)
	}
	t.Cleanup(func() { must.OK(t, c.Close()) })
	return c
}

// replyLoss makes a write time out after the cluster has applied it.
type replyLoss struct {
	next atomic.Bool // whether the next write loses its reply
}

// filter returns the result that the caller gets instead of err.
func (l *replyLoss) filter(ctx context.Context, req any, err error) error {
	switch req.(type) {
	case *rpcpb.PutRequest, *rpcpb.TxnRequest, *lockpb.LockRequest:
		if err == nil && l.next.Swap(false) {
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return err
}

func (l *replyLoss) option() client.Option {
	intercept := func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return l.filter(ctx, req, invoke(ctx, method, req, resp, conn, opts...))
	}
	return client.WithGRPC(grpc.WithChainUnaryInterceptor(intercept))
}

type lossyConn struct {
	grpc.ClientConnInterface
	loss *replyLoss
}

func (c lossyConn) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	return c.loss.filter(ctx, req, c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...))
}
