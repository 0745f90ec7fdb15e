package transport

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// Several servers use a listener one after another, and no connection is lost in between.
func TestRelay(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := NewRelay(ln)
	servers := []net.Listener{r.Turn(), r.Turn(), r}
	for _, s := range servers {
		ended := make(chan error, 1)
		go func() { // waits until Close
			for {
				c, err := s.Accept()
				if err != nil {
					ended <- err
					return
				}
				_, _ = c.Write([]byte("x"))
				_ = c.Close()
			}
		}()
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Error(err)
		}
		_ = c.Close()
		if err := errors.Join(s.Close(), s.Close()); err != nil {
			t.Error(err)
		}
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept returned %v", err)
		}
	}
	if _, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		t.Error("the listener is still open")
	}
}

// A Relay whose owner closes the listener ends, and so does one that nobody has used.
func TestRelayClosed(t *testing.T) {
	for _, used := range []bool{false, true} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		r := NewRelay(ln)
		_ = ln.Close()
		if used {
			if _, err := r.Accept(); !errors.Is(err, net.ErrClosed) {
				t.Errorf("Accept returned %v", err)
			}
		}
		if err := r.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
		if _, err := r.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close, Accept returned %v", err)
		}
	}
}

// A Relay is quiet until a connection arrives, also if no server accepts yet.
func TestRelayQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := bufconn.Listen(1)
		r := NewRelay(ln)
		defer r.Close()
		expect := func(when string, want time.Duration) {
			t.Helper()
			if time.Sleep(time.Second); r.Quiet() != want {
				t.Errorf("%s: quiet for %v", when, r.Quiet())
			}
		}
		expect("before Start", 0)
		r.Start()
		expect("after Start", time.Second)
		if _, err := ln.Dial(); err != nil {
			t.Fatal(err)
		}
		expect("with a waiting connection", 0)
		if _, err := r.Accept(); err != nil {
			t.Fatal(err)
		}
		expect("after Accept", 0)
	})
}
