package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

// A client that never completes its requests cannot fill the memory.
func TestUnfinishedBodies(t *testing.T) {
	const size, memory = 1 << 20, 64 << 20
	for _, line := range []string{"PUT /v1/kv/k", "POST /v3/kv/put", "POST /v3/watch"} {
		t.Run(line, func(t *testing.T) {
			g := must.Get(New(Config{MaxRequestBytes: size, MemoryBytes: memory, Conn: silentConn{}}))(t)
			defer g.Close()
			method, path, _ := strings.Cut(line, " ")
			accepted := 0
			responses := make(chan string, 1)
			for range 8 {
				r, w := io.Pipe()
				go func() {
					resp := duplexRecorder{httptest.NewRecorder(), r}
					g.ServeHTTP(resp, httptest.NewRequest(method, path, r))
					_ = r.Close()
					responses <- resp.Body.String()
				}()
				_, _ = io.WriteString(w, `{"key":"`+strings.Repeat("A", size)) // the next write has the same error

				// The gateway reads on only if it has got memory for the bytes before.
				if _, err := io.WriteString(w, "A"); err == nil {
					accepted++
					defer func() { // the request ends with the test
						_ = w.CloseWithError(errors.New("disconnected"))
						<-responses
					}()
				} else if body := <-responses; !strings.Contains(body, "too many large HTTP requests") {
					t.Errorf("got %s", body)
				}
			}
			if accepted == 0 || accepted*size > memory/16 {
				t.Errorf("%d bodies of %d bytes are in memory", accepted, size)
			}
		})
	}
}

// duplexRecorder records the response of a stream. A deadline for reading passes at once.
type duplexRecorder struct {
	*httptest.ResponseRecorder
	body io.Closer
}

func (duplexRecorder) EnableFullDuplex() error { return nil }

func (r duplexRecorder) SetReadDeadline(deadline time.Time) error {
	if deadline.IsZero() {
		return nil
	}
	return r.body.Close()
}

// silentConn is a connection whose streams never respond.
type silentConn struct{ grpc.ClientConnInterface }

func (silentConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return silentStream{ctx: ctx}, nil
}

type silentStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (s silentStream) RecvMsg(any) error {
	<-s.ctx.Done()
	return s.ctx.Err()
}

// The budget counts a request of a stream only until the next one, so the stream must not keep its memory longer.
func TestStreamForgetsLargeRequest(t *testing.T) {
	const size, streams = 2 << 20, 16
	g := must.Get(New(Config{MaxRequestBytes: size}))(t)
	defer g.Close()
	text := `{"ID": 1` + strings.Repeat(" ", size) + `} {"ID": 2} {"ID": 3}` + strings.Repeat(" ", size)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	var open []*httpClient
	for range streams {
		r := httptest.NewRequest(http.MethodPost, "/v3/lease/keepalive", io.NopCloser(strings.NewReader(text)))
		w := duplexRecorder{httptest.NewRecorder(), r.Body}
		c := &httpClient{gateway: g, w: w, control: http.NewResponseController(w)}
		must.OK(t, c.open(r))
		for _, id := range []int64{1, 2, 3} {
			var request rpcpb.LeaseKeepAliveRequest
			if must.OK(t, c.read(&request)); request.ID != id {
				t.Fatalf("got the request %d instead of %d", request.ID, id)
			}
		}
		open = append(open, c)
	}
	if kept := heap() - before; kept > streams*size/4 {
		t.Errorf("%d streams keep %d bytes", streams, kept)
	}
	runtime.KeepAlive(open)
}

// endReader reports whether its end was read.
type endReader struct {
	io.Reader
	ended bool
}

func (r *endReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.ended = r.ended || errors.Is(err, io.EOF)
	return n, err
}

// waitingConn is a connection whose calls would wait for the end of their clients.
type waitingConn struct {
	grpc.ClientConnInterface
	call func()
}

func (c waitingConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	c.call()
	return nil
}

// A call begins after the end of the body. Before that, net/http does not notice that a client has
// disconnected, so a call that waits for a lock would stay.
func TestCallAfterEndOfBody(t *testing.T) {
	body := &endReader{Reader: strings.NewReader(`{"name":"aw=="}`)} // returns io.EOF in a Read of its own
	called := false
	g, err := New(Config{MaxRequestBytes: 1 << 20, Conn: waitingConn{call: func() { called = body.ended }}})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	w := httptest.NewRecorder()
	if g.ServeHTTP(w, httptest.NewRequest("POST", "/v3/lock/lock", body)); w.Code != http.StatusOK || !called {
		t.Errorf("%d, called after the end: %t", w.Code, called)
	}
}

// A client that opens a WebSocket connection for one call, and sends no request, is disconnected.
func TestSilentSocket(t *testing.T) {
	g, err := New(Config{MaxRequestBytes: 1 << 20, Conn: waitingConn{call: func() { t.Error("called without a request") }}})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	g.socketWait = 10 * time.Millisecond
	server := httptest.NewServer(g)
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, _, err := websocket.Dial(ctx, server.URL+"/v3/kv/put", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.CloseNow() }() // the server has closed it
	if _, data, err := c.Read(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %q and %v instead of the end", data, err)
	}
}
