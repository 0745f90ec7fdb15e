package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

func TestAddress(t *testing.T) {
	for _, c := range []struct {
		url, network, address string
		secure                bool
		wrong                 string
	}{
		{"http://127.0.0.1:2379", "tcp", "127.0.0.1:2379", false, ""},
		{"https://[::1]:2379/", "tcp", "[::1]:2379", true, ""},
		{"http://localhost:0", "tcp", "localhost:0", false, ""},
		{"unix://localhost:1234", "unix", "localhost:1234", false, ""},
		{"unix:///run/c.sock", "unix", "/run/c.sock", false, ""},
		{"unixs:c.sock", "unix", "c.sock", true, ""},
		{"http://example.com:1", "", "", false, "expected IP in URL for binding"},
		{"http://:2379", "", "", false, "expected IP in URL for binding"},
		{"http://127.0.0.1", "", "", false, "has no port"},
		{"http://127.0.0.1:1/x", "", "", false, "must not have a path"},
		{"ftp://127.0.0.1:1", "", "", false, "must be http, https, unix, or unixs"},
		{"127.0.0.1:1", "", "", false, "127.0.0.1:1"},
		{"unix://", "", "", false, "names no socket file"},
		{"http://127.0.0.1:1\x00", "", "", false, "is not a URL"},
	} {
		network, address, secure, err := Address(c.url)
		if network != c.network || address != c.address || secure != c.secure {
			t.Errorf("%q: %q %q %v", c.url, network, address, secure)
		}
		if (err != nil) != (c.wrong != "") || err != nil && !strings.Contains(err.Error(), c.wrong) {
			t.Errorf("%q: error %v, want %q", c.url, err, c.wrong)
		}
	}
}

func TestTakenPort(t *testing.T) {
	ln := listen(t, "http")
	defer ln.Close()
	_, err := Listen(t.Context(), "http://"+ln.Addr().String())
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("a taken port answered %v", err)
	}
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	for _, part := range []string{ln.Addr().String() + " is taken", "ss -atnp 'sport = :" + port, "choose another"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q is not in %v", part, err)
		}
	}
}

func TestListenRefuses(t *testing.T) {
	for url, wrong := range map[string]string{
		"https://127.0.0.1:0":  "has no certificate",
		"unixs://x.sock":       "has no certificate",
		"http://192.0.2.1:1":   "no interface of this machine",
		"http://127.0.0.1:x":   "not a URL",
		"unix:///nowhere/at/a": "the folder of the socket file does not exist",
	} {
		ln, err := Listen(t.Context(), url)
		if err == nil {
			ln.Close()
		}
		if err == nil || !strings.Contains(err.Error(), wrong) || !strings.Contains(err.Error(), url) {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestUnixSocket(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s")
	ln, err := Listen(t.Context(), "unix://"+file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(t.Context(), "unix://"+file); err == nil || !strings.Contains(err.Error(), "another process serves this socket") {
		t.Errorf("a socket in use answered %v", err)
	}
	// A process that is killed leaves the file.
	ln.(socketListener).Listener.(*net.UnixListener).SetUnlinkOnClose(false)
	ln.Close()
	if ln, err = Listen(t.Context(), "unix://"+file); err != nil {
		t.Fatalf("a socket left behind is in the way: %v", err)
	}
	ln.Close()
	// A file that is not a socket is kept.
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(t.Context(), "unix://"+file); err == nil {
		t.Error("listening on a plain file worked")
	}
	if b, err := os.ReadFile(file); string(b) != "precious" {
		t.Errorf("the file holds %q now, %v", b, err)
	}
}

func TestReusePort(t *testing.T) {
	one := listen(t, "http", WithReusePort(true), WithReuseAddress(true))
	defer one.Close()
	two, err := Listen(t.Context(), "http://"+one.Addr().String(), WithReusePort(true))
	if err != nil {
		t.Fatalf("a second listener with SO_REUSEPORT: %v", err)
	}
	two.Close()
}

// Two listeners with a common limit of one have one connection in total. When it is closed, the
// next client is served. Closing a listener ends an Accept that waits.
func TestLimit(t *testing.T) {
	limit := NewLimit(1)
	accepted := make(chan net.Conn)
	var listeners []net.Listener
	var accepting sync.WaitGroup
	for range 2 {
		ln := listen(t, "http", WithLimit(limit))
		defer ln.Close()
		listeners = append(listeners, ln)
		accepting.Go(func() {
			for {
				c, err := ln.Accept()
				if err != nil {
					if !errors.Is(err, net.ErrClosed) {
						t.Error(err)
					}
					return
				}
				accepted <- c
			}
		})
	}
	for i := range 4 {
		transportDial(t, listeners[i%2].Addr())
	}
	for range 3 {
		c := <-accepted
		select {
		case <-accepted:
			t.Fatal("a second connection passed a limit of one")
		case <-time.After(20 * time.Millisecond):
		}
		for range 2 {
			_ = c.Close() // the second frees nothing more
		}
	}
	last := <-accepted
	transportDial(t, listeners[0].Addr())
	for _, ln := range listeners {
		_ = ln.Close()
	}
	accepting.Wait()
	_ = last.Close()
}

// failing is a listener whose first calls of Accept fail, as they do when descriptors are short.
type failing struct {
	net.Listener
	errs []error
}

func (l *failing) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, err
}

func TestAcceptOutlivesShortage(t *testing.T) {
	short := &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	base := listen(t, "http")
	grpc, http := Split(&failing{base, []error{short, short}})
	defer grpc.Close()
	defer http.Close()
	c := transportDial(t, base.Addr())
	if _, err := io.WriteString(c, "GET"); err != nil {
		t.Fatal(err)
	}
	got, err := http.Accept()
	if err != nil {
		t.Fatalf("a shortage of descriptors ended the listener: %v", err)
	}
	got.Close()
}

func TestAcceptReportsFailure(t *testing.T) {
	broken := errors.New("broken for good")
	base := listen(t, "http")
	grpc, http := Split(&failing{base, []error{broken}})
	defer grpc.Close()
	defer http.Close()
	for range 2 {
		if _, err := http.Accept(); !errors.Is(err, broken) {
			t.Errorf("http: %v", err)
		}
		if _, err := grpc.Accept(); !errors.Is(err, broken) {
			t.Errorf("grpc: %v", err)
		}
	}
}

func TestListenHeedsItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 1000 { // a look-up seldom wins the race with the context
		ln, err := Listen(ctx, "http://localhost:0")
		if err == nil {
			ln.Close()
		}
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("with a cancelled context: %v", err)
		}
	}
}
