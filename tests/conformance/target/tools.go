package target

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/internal/test/must"
)

func timeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), d)
}

// Eventually calls f until it returns nil, and fails the test with its last
// error when that takes longer than d.
func Eventually(t testing.TB, d time.Duration, what string, f func() error) {
	t.Helper()
	var err error
	for deadline := time.Now().Add(d); ; time.Sleep(20 * time.Millisecond) {
		if err = f(); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v: %v", what, d, err)
		}
	}
}

// WantStatus checks the gRPC code and the exact text of an error that came
// from a bare gRPC stub.
func WantStatus(t testing.TB, what string, err error, code codes.Code, text string) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: succeeded, want %v %q", what, code, text)
		return
	}
	s, _ := status.FromError(err)
	if s.Code() != code || s.Message() != text {
		t.Errorf("%s: %v %q, want %v %q", what, s.Code(), s.Message(), code, text)
	}
}

// WantIs checks that a client's error is the wanted one, by errors.Is or by text.
func WantIs(t testing.TB, what string, err, want error) {
	t.Helper()
	if err == nil || (!errors.Is(err, want) && err.Error() != want.Error()) {
		t.Errorf("%s: got error %v, want %v", what, err, want)
	}
}

// WithToken returns a context whose calls carry an auth token.
func WithToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "token", token)
}

// ConnTLS returns a bare gRPC connection to the member over TLS.
func (m *Member) ConnTLS(cfg *tls.Config) *grpc.ClientConn {
	m.t.Helper()
	cc, err := grpc.NewClient(strings.TrimPrefix(m.ClientURL, "https://"), grpc.WithTransportCredentials(credentials.NewTLS(cfg)))
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { cc.Close() })
	return cc
}

// Reply is an answer to an HTTP request.
type Reply struct {
	Code   int
	Header http.Header
	Body   string
}

// Request sends one HTTP request to a full URL. Headers are name, value, ...
func Request(cfg *tls.Config, method, url, body string, headers ...string) (Reply, error) {
	req, err := http.NewRequest(method, url, bytes.NewBufferString(body))
	if err != nil {
		return Reply{}, err
	}
	for i := 0; i+1 < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
		}
		req.Header.Set(headers[i], headers[i+1])
	}
	tr := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
	defer tr.CloseIdleConnections()
	hc := http.Client{Transport: tr, Timeout: 15 * time.Second}
	resp, err := hc.Do(req)
	if err != nil {
		return Reply{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return Reply{resp.StatusCode, resp.Header, string(b)}, err
}

// Do is Request to a path of the member, over plain HTTP.
func (m *Member) Do(method, path, body string, headers ...string) Reply {
	m.t.Helper()
	r, err := Request(nil, method, m.ClientURL+path, body, headers...)
	if err != nil {
		m.t.Fatalf("%s %s: %v", method, path, err)
	}
	return r
}

// Log returns what the member has written to its standard outputs.
func (m *Member) Log() string { return m.process.WholeLog() }

// WaitExit waits until the process has ended by itself and returns its error.
func (m *Member) WaitExit(d time.Duration) error {
	m.t.Helper()
	state := m.process.AwaitEnd(d)
	if state == nil {
		m.t.Fatalf("%s still runs after %v", m.Name, d)
	}
	return exitError(state)
}

// SetFlag changes, or adds, a flag for the member's next start.
func (m *Member) SetFlag(name, value string) {
	for i := 0; i+1 < len(m.Args); i++ {
		if m.Args[i] == name {
			m.Args[i+1] = value
			return
		}
	}
	m.Args = append(m.Args, name, value)
}

// Drop kills a member and removes it from c.Members.
func (c *Cluster) Drop(m *Member) {
	m.Kill()
	c.Members = slices.DeleteFunc(c.Members, func(x *Member) bool { return x == m })
}

// Prepare returns a single member that is not started, for tests which change
// its flags first. It is stopped when the test ends.
func Prepare(t testing.TB, flags ...string) *Member {
	t.Helper()
	return PrepareCluster(t, 1, flags...).Members[0]
}

// Single starts a cluster of one member with extra flags, and returns the member.
func Single(t testing.TB, flags ...string) *Member {
	t.Helper()
	return One(t, flags...).Members[0]
}

// Must fails the test at once when err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	must.OK(t, err)
}

// API holds bare stubs of every service on one connection.
type API struct {
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.ClusterClient
	pb.MaintenanceClient
	pb.AuthClient
	v3lockpb.LockClient
	v3electionpb.ElectionClient
}

// API opens a connection to the member and returns stubs of every service. It
// makes no retries and shows each error as the server sent it.
func (m *Member) API(opts ...grpc.DialOption) API { return APIOn(m.Conn(opts...)) }

// APIOn is API on a given connection.
func APIOn(cc *grpc.ClientConn) API {
	return API{
		pb.NewKVClient(cc), pb.NewWatchClient(cc), pb.NewLeaseClient(cc), pb.NewClusterClient(cc),
		pb.NewMaintenanceClient(cc), pb.NewAuthClient(cc), v3lockpb.NewLockClient(cc), v3electionpb.NewElectionClient(cc),
	}
}
