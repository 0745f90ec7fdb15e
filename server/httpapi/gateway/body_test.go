package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/internal/test/testlong"
)

// A client that never completes its requests cannot fill the memory.
func TestUnfinishedBodies(t *testing.T) {
	testlong.Skip(t)
	const size = 32 << 20
	g, err := New(Config{MaxRequestBytes: size})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	accepted := 0
	responses := make(chan string, 1)
	for range 8 {
		r, w := io.Pipe()
		go func() {
			resp := httptest.NewRecorder()
			g.ServeHTTP(resp, httptest.NewRequest(http.MethodPut, "/v1/kv/k", r))
			_ = r.Close()
			responses <- resp.Body.String()
		}()
		if _, err := io.WriteString(w, strings.Repeat(" ", size)); err == nil {
			accepted++
			defer func() { // the request ends with the test
				_ = w.CloseWithError(errors.New("disconnected"))
				<-responses
			}()
		} else if body := <-responses; !strings.Contains(body, "too many large HTTP requests") {
			t.Errorf("got %s", body)
		}
	}
	if accepted == 0 || accepted*size > maxBodies/2 {
		t.Errorf("%d bodies of %d bytes are in memory", accepted, size)
	}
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
