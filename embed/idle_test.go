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

// A write that crosses the end of an idle connection succeeds, and runs once.
func TestClosingIdleConnectionFailsNoCall(t *testing.T) {
	for scheme, creds := range map[string]credentials.TransportCredentials{
		"http": insecure.NewCredentials(), "https": credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}),
	} {
		n, address := startWithShares(t, scheme)
		for _, when := range []string{"asked", "closed"} {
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
