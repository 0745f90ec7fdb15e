package tcp_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/proxy/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// listen returns a listener on a free port, or on the given address.
func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	must.OK(t, err)
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// member answers each connection with its name, and then returns what it receives until the client ends its
// sending direction.
func member(ln net.Listener, name string) {
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_, _ = io.WriteString(conn, name)
			_, _ = io.Copy(conn, conn)
		}()
	}
}

// start starts a forwarder, and returns its address and a function that closes it.
func start(t *testing.T, cfg tcp.Config) (address string, closeIt func(context.Context)) {
	t.Helper()
	f, err := tcp.New(cfg)
	must.OK(t, err)
	ln := listen(t, "127.0.0.1:0")
	served := make(chan error, 1)
	go func() { served <- f.Serve(ln) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		f.Close(ctx)
		must.OK(t, <-served)
	})
	return ln.Addr().String(), f.Close
}

// dial connects to the forwarder and returns the connection with the name of the member behind it, or io.EOF if
// there is none.
func dial(t *testing.T, address string) (conn net.Conn, name string, err error) {
	t.Helper()
	conn, err = net.Dial("tcp", address)
	must.OK(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must.OK(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	buf := make([]byte, 1)
	_, err = io.ReadFull(conn, buf)
	return conn, string(buf), err
}

// The members take turns. One that is down gets no clients until it is up again.
func TestTurns(t *testing.T) {
	a, b, c := listen(t, "127.0.0.1:0"), listen(t, testport.Address(t)), listen(t, "127.0.0.1:0")
	go member(a, "a")
	go member(c, "c")
	down := b.Addr().String()
	must.OK(t, b.Close())
	address, _ := start(t, tcp.Config{
		Targets: []string{a.Addr().String(), down, c.Addr().String()}, CheckInterval: 10 * time.Millisecond,
	})
	count := map[string]int{}
	for range 12 {
		_, name, err := dial(t, address)
		must.OK(t, err)
		count[name]++
	}
	if count["a"] < 5 || count["c"] < 5 {
		t.Errorf("clients of the members: %v", count)
	}
	go member(listen(t, down), "b")
	for name := ""; name != "b"; {
		var err error
		_, name, err = dial(t, address)
		must.OK(t, err)
	}
}

// The client of a cluster that is down is disconnected, and can connect when new members are found.
func TestFind(t *testing.T) {
	gone := listen(t, testport.Address(t))
	must.OK(t, gone.Close())
	a := listen(t, "127.0.0.1:0")
	go member(a, "a")
	found := make(chan []string)
	address, _ := start(t, tcp.Config{
		Targets: []string{gone.Addr().String()}, CheckInterval: 10 * time.Millisecond,
		Find: func(ctx context.Context) ([]string, error) {
			select {
			case list := <-found:
				return list, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		},
	})
	if _, name, err := dial(t, address); err == nil {
		t.Errorf("%q answered", name)
	}
	found <- []string{a.Addr().String()}
	for {
		if _, name, err := dial(t, address); err == nil {
			if name != "a" {
				t.Errorf("%q answered", name)
			}
			return
		}
	}
}

// A client that has sent everything still gets the rest of the response.
func TestHalfClosed(t *testing.T) {
	a := listen(t, "127.0.0.1:0")
	go member(a, "a")
	address, _ := start(t, tcp.Config{Targets: []string{a.Addr().String()}})
	conn, _, err := dial(t, address)
	must.OK(t, err)
	_, err = io.WriteString(conn, "question")
	must.OK(t, err)
	must.OK(t, conn.(*net.TCPConn).CloseWrite())
	if rest, err := io.ReadAll(conn); err != nil || string(rest) != "question" {
		t.Errorf("%q, %v", rest, err)
	}
}

// Close waits for a pause of each connection, or for the end of its context.
func TestClose(t *testing.T) {
	a := listen(t, "127.0.0.1:0")
	go member(a, "a")
	for _, pause := range []time.Duration{time.Millisecond, time.Hour} {
		address, closeIt := start(t, tcp.Config{Targets: []string{a.Addr().String()}, Pause: pause})
		conn, _, err := dial(t, address)
		must.OK(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			closeIt(ctx)
		}()
		for { // until clients are refused
			other, err := net.Dial("tcp", address)
			if err != nil {
				break
			}
			_ = other.Close()
		}
		if pause == time.Hour {
			_, err := conn.Write([]byte("x"))
			must.OK(t, err)
			_, err = io.ReadFull(conn, make([]byte, 1))
			must.OK(t, err)
			cancel()
		}
		<-closed
		if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after Close with a pause of %v: %v", pause, err)
		}
	}
}
