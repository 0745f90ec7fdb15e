package rpc

import (
	"context"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/mvcc/query"
	"github.com/coordd/coordd/server"
)

// TestRevokedStreams checks that open streams deliver nothing that is newer than the loss of a right.
func TestRevokedStreams(t *testing.T) {
	m := serveGuarded(t)
	lease := m.lease("mine/q/1") // the leader of the election mine/q
	held := m.lease("mine/unused")
	ctx := metadata.AppendToOutgoingContext(with(t), "token", "mine")
	open := map[string]func() (next func() error){
		"watch": func() func() error {
			stream, err := services.NewWatchClient(m.conn).Watch(ctx)
			if err != nil {
				t.Fatal(err)
			}
			create := &rpcpb.WatchCreateRequest{Key: []byte("mine/q/"), RangeEnd: []byte("mine/q0")}
			if err := stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
				t.Fatal(err)
			}
			return func() error {
				resp, err := stream.Recv()
				if len(resp.GetEvents()) > 0 {
					t.Errorf("the watcher got %v", resp.GetEvents())
				}
				return canceled(resp, err)
			}
		},
		"keep-alive": func() func() error {
			stream, err := services.NewLeaseClient(m.conn).LeaseKeepAlive(ctx)
			if err != nil {
				t.Fatal(err)
			}
			return func() error {
				_ = stream.Send(&rpcpb.LeaseKeepAliveRequest{ID: lease}) // Recv returns the error
				_, err := stream.Recv()
				return err
			}
		},
		"v3 observe": func() func() error {
			stream, err := services.NewElectionClient(m.conn).Observe(ctx, &electionpb.LeaderRequest{Name: []byte("mine/q")})
			if err != nil {
				t.Fatal(err)
			}
			return func() error { _, err := stream.Recv(); return err }
		},
		"hold": func() func() error {
			stream, err := services.NewLocksClient(m.conn).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("mine/h"), Lease: held})
			if err != nil {
				t.Fatal(err)
			}
			return func() error { _, err := stream.Recv(); return err }
		},
		"observe": func() func() error {
			stream, err := services.NewElectionsClient(m.conn).Observe(ctx, &coorddpb.ObserveRequest{Name: []byte("mine/q")})
			if err != nil {
				t.Fatal(err)
			}
			return func() error { _, err := stream.Recv(); return err }
		},
	}
	streams := map[string]func() error{}
	for name, f := range open {
		streams[name] = f()
		if err := streams[name](); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	m.revoke()
	if _, err := m.node.Put(auth.AsMember(ctx), &rpcpb.PutRequest{Key: []byte("mine/q/1"), Value: []byte("new"), IgnoreLease: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.node.DeleteRange(auth.AsMember(ctx), &rpcpb.DeleteRangeRequest{Key: []byte("mine/h/"), RangeEnd: []byte("mine/h0")}); err != nil {
		t.Fatal(err)
	}
	for name, next := range streams {
		if err := next(); refusal(err) != errs.ErrPermissionDenied {
			t.Errorf("%s: got %v, want %v", name, err, errs.ErrPermissionDenied)
		}
	}
}

// lines is an output that any goroutine may use.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// TestAuditedUsers checks that the audit log has the user of each call, also of those that were refused.
func TestAuditedUsers(t *testing.T) { plainAndBatched(t, testAuditedUsers) }

func testAuditedUsers(t *testing.T, via func(grpc.ClientConnInterface) grpc.ClientConnInterface) {
	var out lines
	m := serveGuarded(t, func(c *Config) { c.Audit = NewAuditLog(AuditOptions{Out: &out, Reads: 1, Writes: 1}) })
	kv, w := services.NewKVClient(via(m.conn)), services.NewWatchClient(m.conn)
	for _, c := range []permissionCase{
		unaryCase("", "", 0, kv.Put, &rpcpb.PutRequest{Key: []byte("mine/k")}),
		unaryCase("", "", 0, kv.Put, &rpcpb.PutRequest{Key: []byte("k")}),
		streamCase("", "", 0, kv.RangeStream, &rpcpb.RangeRequest{Key: []byte("k")}),
		watchCase(w, "", 0, "mine/k", ""),
		watchCase(w, "", 0, "k", ""),
	} {
		ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(with(t), "token", "mine"))
		_ = c.call(ctx) // some are refused
		cancel()
	}
	m.server.GracefulStop()
	want := []string{
		`"user":"mine","method":"/etcdserverpb.KV/Put","request":{"key":"mine/k"},"code":"OK"`,
		`"user":"mine","method":"/etcdserverpb.KV/Put","request":{"key":"k"},"code":"PermissionDenied"`,
		`"user":"mine","method":"/etcdserverpb.KV/RangeStream","request":{"key":"k"}}`,
		`"user":"mine","method":"/etcdserverpb.KV/RangeStream","request":{"key":"k"},"code":"PermissionDenied"`,
		`"user":"mine","method":"/etcdserverpb.Watch/Watch","request":{"create_request":{"key":"mine/k"}},"code":"OK"`,
		`"user":"mine","method":"/etcdserverpb.Watch/Watch","request":{"create_request":{"key":"k"}},"code":"PermissionDenied"`,
	}
	log := strings.ReplaceAll(out.text.String(), `"remote":"bufconn",`, "")
	for _, line := range want {
		if strings.Count(log, line) != 1 {
			t.Errorf("not once in the log: %s", line)
		}
	}
	if n := strings.Count(log, "\n"); n != len(want) || t.Failed() {
		t.Errorf("got %d lines, want %d:\n%s", n, len(want), log)
	}
}

// enablingNode is a node that calls enable in the middle of each call.
type enablingNode struct {
	*server.Node
	enable func()
}

func (n enablingNode) Put(ctx context.Context, r *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
	n.enable()
	return n.Node.Put(ctx, r)
}

func (n enablingNode) Range(ctx context.Context, r *rpcpb.RangeRequest, visit func([]byte) error) (query.Result, error) {
	return n.Node.Range(ctx, r, func(row []byte) error {
		n.enable()
		return visit(row)
	})
}

func (n enablingNode) MemberList(ctx context.Context, linearizable bool) ([]*rpcpb.Member, error) {
	defer n.enable()
	return n.Node.MemberList(ctx, linearizable)
}

// TestEnabledDuringCall checks that a call with credentials succeeds if authentication is enabled after
// the call has begun, and that one without credentials fails.
func TestEnabledDuringCall(t *testing.T) {
	var m *guardedMember
	m = serveGuarded(t, func(c *Config) {
		c.Node = enablingNode{c.Node.(*server.Node), func() { m.change(&requestpb.InternalRaftRequest{AuthEnable: &rpcpb.AuthEnableRequest{}}) }}
	})
	if _, err := m.node.Put(auth.AsMember(t.Context()), &rpcpb.PutRequest{Key: []byte("mine/k")}); err != nil {
		t.Fatal(err)
	}
	kv, cl := services.NewKVClient(m.conn), services.NewClusterClient(m.conn)
	for _, c := range []permissionCase{
		unaryCase("put", "", 0, kv.Put, &rpcpb.PutRequest{Key: []byte("mine/k")}),
		unaryCase("range", "", 0, kv.Range, &rpcpb.RangeRequest{Key: []byte("mine/k")}),
		unaryCase("member list", "", 0, cl.MemberList, &rpcpb.MemberListRequest{}),
	} {
		for token, want := range map[string]error{"mine": nil, "": errs.ErrUserEmpty, "unknown": errs.ErrInvalidAuthToken} {
			m.change(&requestpb.InternalRaftRequest{AuthDisable: &rpcpb.AuthDisableRequest{}})
			ctx := with(t)
			if token != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
			}
			if err := c.call(ctx); refusal(err) != want || want == nil && err != nil {
				t.Errorf("%s with token %q: got %v, want %v", c.method, token, err, want)
			}
		}
	}
}
