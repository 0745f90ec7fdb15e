package embed

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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

// HTTP/1 can announce the end of a connection only in a response.
func TestClosingIdleHTTPConnection(t *testing.T) {
	n, address := startWithShares(t, "http")
	conn, err := net.Dial("tcp", address)
	must.OK(t, err)
	defer conn.Close()
	in := bufio.NewReader(conn)
	get := func() (*http.Response, error) {
		if _, err := io.Copy(conn, strings.NewReader("HEAD /version HTTP/1.1\r\nHost: localhost\r\n\r\n")); err != nil {
			return nil, err
		}
		return http.ReadResponse(in, &http.Request{Method: http.MethodHead})
	}
	if resp, err := get(); err != nil || resp.Close {
		t.Fatalf("got %v, %v", resp, err)
	}
	begin := time.Now()
	testbed.Until(t, "an idle connection", n.listeners.shares.MakeRoom)
	for ctx := testContext(t); ; {
		resp, err := get()
		if err != nil && time.Since(begin) > 900*time.Millisecond {
			t.Skip("the machine is so busy that the connection was closed before the request")
		}
		must.OK(t, err)
		if resp.Close { // the node marks the connection in the background
			return
		}
		must.OK(t, ctx.Err())
	}
}
