package embed

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/server/rpc"
)

// lateConn is the connection of a client that can be made to learn of the member's bytes only after its next write.
type lateConn struct {
	net.Conn
	chunks  chan []byte   // received and not read; closed at the end of the connection
	ended   chan struct{} // closed when the member has closed the connection
	rest    []byte
	late    atomic.Bool
	missed  chan struct{} // gets a value when Read waits for the write
	written chan struct{} // closed by the first write while Read waits
	waits   atomic.Bool
}

func newLateConn(conn net.Conn) *lateConn {
	c := &lateConn{Conn: conn, chunks: make(chan []byte, 100), ended: make(chan struct{}), missed: make(chan struct{}, 1), written: make(chan struct{})}
	go func() {
		defer close(c.ended)
		defer close(c.chunks)
		for p := make([]byte, 4096); ; {
			n, err := conn.Read(p)
			if err != nil {
				return
			}
			c.chunks <- bytes.Clone(p[:n])
		}
	}()
	return c
}

func (c *lateConn) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		c.rest = <-c.chunks
		if c.late.Swap(false) {
			c.waits.Store(true)
			c.missed <- struct{}{}
			<-c.written
		}
		if c.rest == nil {
			return 0, io.EOF
		}
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func (c *lateConn) Write(p []byte) (int, error) {
	if c.waits.Swap(false) {
		defer close(c.written)
	}
	return c.Conn.Write(p)
}

// startWithShares starts a node with one client URL, and returns its address.
func startWithShares(t *testing.T, scheme string) (*Node, string) {
	t.Helper()
	if _, known := openFilesLimit(); !known {
		t.Skip("this system has no limit of open files")
	}
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs, cfg.ClientTLS.Auto = []string{scheme + "://127.0.0.1:0"}, scheme == "https"
	n := ready(t, start(t, cfg))
	return n, n.listeners.clients[0].Addr().String()
}

// dialLate returns a client, and a channel that gets its first connection.
func dialLate(t *testing.T, address string, creds credentials.TransportCredentials) (*grpc.ClientConn, <-chan *lateConn) {
	first := make(chan *lateConn, 1)
	var dialed atomic.Bool
	quiet := grpc.WithStaticStreamWindowSize(1 << 20) // otherwise the client pings after a response
	cc, err := grpc.NewClient(address, quiet, grpc.WithTransportCredentials(creds), grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil || dialed.Swap(true) {
			return conn, err
		}
		late := newLateConn(conn)
		first <- late
		return late, nil
	}))
	must.OK(t, err)
	return cc, first
}

// A write that crosses the end of an idle connection succeeds, and runs once.
func TestClosingIdleConnectionFailsNoCall(t *testing.T) {
	testenv.SkipLong(t)
	for scheme, creds := range map[string]credentials.TransportCredentials{
		"http": insecure.NewCredentials(), "https": credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}),
	} {
		n, address := startWithShares(t, scheme)
		for _, when := range []string{"asked", "closed"} {
			cc, first := dialLate(t, address, creds)
			kv, put := services.NewKVClient(cc), &rpcpb.PutRequest{Key: []byte("k")}
			before, err := kv.Put(testContext(t), put)
			must.OK(t, err)
			conn := <-first
			conn.late.Store(true)
			testbed.Until(t, "an idle connection", n.listeners.shares.MakeRoom)
			if <-conn.missed; when == "closed" {
				<-conn.ended
			}
			after, err := kv.Put(testContext(t), put)
			if err != nil || after.Header.Revision != before.Header.Revision+1 {
				t.Errorf("%s, after the member has %s: got %v, %v after revision %d", scheme, when, after, err, before.Header.Revision)
			}
			<-conn.ended
			must.OK(t, cc.Close())
		}
	}
}

// A call for a lock that crosses the GOAWAY is served, unless its session would belong to the connection.
func TestClosingIdleConnectionServesLocks(t *testing.T) {
	testenv.SkipLong(t)
	n, address := startWithShares(t, "http")
	lease := must.Get(n.Client().Grant(testContext(t), 600))(t).ID
	hold := func(ctx context.Context, cc *grpc.ClientConn, name []byte, lease int64) error {
		s, err := services.NewLocksClient(cc).Hold(ctx, &coorddpb.HoldRequest{Name: name, Lease: lease, Ttl: 600})
		if err == nil {
			_, err = s.Recv()
		}
		return err
	}
	lock := func(ctx context.Context, cc *grpc.ClientConn, name []byte, lease int64) error {
		_, err := services.NewLockClient(cc).Lock(ctx, &lockpb.LockRequest{Name: name, Lease: lease})
		return err
	}
	campaign := func(ctx context.Context, cc *grpc.ClientConn, name []byte, lease int64) error {
		_, err := services.NewElectionClient(cc).Campaign(ctx, &electionpb.CampaignRequest{Name: name, Lease: lease})
		return err
	}
	for name, tc := range map[string]struct {
		call    func(context.Context, *grpc.ClientConn, []byte, int64) error
		lease   int64
		refused bool
		left    int64 // keys after the client has ended the call and the connection
	}{
		"lock": {lock, int64(lease), false, 1}, "campaign": {campaign, int64(lease), false, 1}, "lock with a session": {lock, 0, true, 0},
		"hold": {hold, int64(lease), false, 0}, "hold with a session": {hold, 0, false, 0},
	} {
		cc, first := dialLate(t, address, insecure.NewCredentials())
		read := &rpcpb.RangeRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0")}
		keys := func() int64 {
			return must.Get(services.NewKVClient(n.Client().Conn()).Range(testContext(t), read))(t).Count
		}
		must.Get(services.NewKVClient(cc).Range(testContext(t), read))(t)
		conn := <-first
		conn.late.Store(true)
		testbed.Until(t, "an idle connection", n.listeners.shares.MakeRoom)
		<-conn.missed
		// On a busy machine, the member may close the connection first. Then gRPC repeats the call, which succeeds.
		if err := tc.call(testContext(t), cc, []byte(name), tc.lease); err != nil && (!tc.refused || !strings.Contains(err.Error(), errs.NotReady)) {
			t.Errorf("%s: %v", name, err)
		} else if err == nil && tc.refused {
			<-conn.ended
			if keys() != 1 {
				t.Errorf("%s: the lock has ended with the idle connection", name)
			}
		}
		must.OK(t, cc.Close())
		testbed.Until(t, "the keys of "+name, func() bool { return keys() == tc.left })
	}
}

// trackedListener puts its connections into a table, as the client listeners of a node do.
type trackedListener struct {
	net.Listener
	shares *rpc.ConnTable
}

func (l trackedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.shares.Track(conn, func() {}), nil
}

// HTTP/1 can announce the end of a connection only in a response. So a chosen connection serves one more request,
// unless it has been unused for a second.
func TestClosingIdleHTTPConnection(t *testing.T) {
	for pause, served := range map[time.Duration]bool{
		300 * time.Millisecond: true, 999 * time.Millisecond: true, time.Second: false,
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg, network, shares := NewConfig(), NewNetwork(), rpc.NewConnTable(10, 1000, zap.NewNop())
			must.OK(t, cfg.defaultMetrics())
			ln := trackedListener{must.Get(network.Listen("member:1"))(t), shares}
			ls := &listeners{clients: []listener{{Listener: ln, traffic: "grpc+http"}}}
			defer ls.close()
			defer must.Get(newFront(cfg, ls, zap.NewNop()))(t).stop()
			conn := must.Get(network.Dial(t.Context(), "member:1"))(t)
			defer conn.Close()
			in := bufio.NewReader(conn)
			get := func() *http.Response {
				must.Get(io.WriteString(conn, "HEAD /version HTTP/1.1\r\nHost: localhost\r\n\r\n"))(t)
				return must.Get(http.ReadResponse(in, &http.Request{Method: http.MethodHead}))(t)
			}
			if resp := get(); resp.StatusCode != http.StatusOK || resp.Close {
				t.Fatalf("before the lack of room: got %v", resp)
			}
			begin := time.Now()
			time.Sleep(300 * time.Millisecond)
			if !shares.MakeRoom() {
				t.Fatal("the connection does not count as idle")
			}
			time.Sleep(pause - time.Since(begin))
			synctest.Wait()
			if served {
				if resp := get(); resp.StatusCode != http.StatusOK || !resp.Close {
					t.Errorf("after %v: got %v, want a response that announces the end", pause, resp)
				}
			}
			if _, err := in.ReadByte(); !errors.Is(err, io.EOF) || time.Since(begin) != pause {
				t.Errorf("got %v after %v, want the end of the connection after %v", err, time.Since(begin), pause)
			}
		})
	}
}
