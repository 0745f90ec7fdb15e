package embed

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// pipeListener accepts the other ends of in-memory connections.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { close(l.closed); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "memory", Name: "test"} }

// Slow clients lose their connection. A response may take any time.
func TestSlowHTTPClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := &pipeListener{make(chan net.Conn), make(chan struct{})}
		srv := newHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/unread" {
				return
			}
			if _, err := io.ReadAll(r.Body); err != nil {
				return
			}
			select {
			case <-r.Context().Done():
				t.Error("a long response was cancelled")
			case <-time.After(time.Hour):
			}
		}), nil)
		go func() { _ = srv.Serve(ln) }()
		for _, x := range []struct {
			name, begin string
			slow        bool // whether the client continues with one byte per second
			want        time.Duration
		}{
			{"nothing", "", false, headerTimeout},
			{"header", "GET / HTTP/1.1\r\nX: ", true, headerTimeout},
			{"body", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n", true, bodyTimeout},
			{"unread body", "POST /unread HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n", true, bodyTimeout},
			{"long response", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nab", false, time.Hour + idleTimeout},
		} {
			client, server := net.Pipe()
			ln.conns <- server
			begin := time.Now()
			go func() {
				for next := x.begin; next != ""; next = "a" {
					if _, err := io.WriteString(client, next); err != nil || !x.slow {
						return
					}
					time.Sleep(time.Second)
				}
			}()
			got, _ := io.ReadAll(bufio.NewReader(client))
			if took := time.Since(begin); took < x.want || took > x.want+2*time.Second {
				t.Errorf("%s: closed after %v, want %v", x.name, took, x.want)
			}
			if x.name == "long response" && !strings.HasPrefix(string(got), "HTTP/1.1 200") {
				t.Errorf("%s: got %q", x.name, got)
			}
			client.Close()
		}
		_ = srv.Close()
	})
}
