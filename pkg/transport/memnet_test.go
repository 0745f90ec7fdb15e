package transport

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestAddressHasOneListener(t *testing.T) {
	var n MemoryNetwork
	for range 2 {
		if _, err := n.Dial(t.Context(), "a"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a dial without a listener: %v", err)
		}
		ln, err := n.Listen("a")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.Listen("a"); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("a second listener: %v", err)
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Both ends report timeouts as a socket does. TLS between members needs that.
func TestTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n MemoryNetwork
		ln, err := n.Listen("a")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		got := make(chan error, 4)
		use := func(c net.Conn, err error) {
			if err != nil {
				t.Error(err)
				return
			}
			_ = c.SetDeadline(time.Now().Add(time.Second)) // cannot fail
			_, err = c.Read(make([]byte, 1))
			got <- err
			time.Sleep(time.Second) // until the other end has stopped reading
			_, err = c.Write(make([]byte, pipeBytes+1))
			got <- err
		}
		go func() { use(ln.Accept()) }()
		use(n.Dial(t.Context(), "a"))
		for range cap(got) {
			if err := <-got; !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		}
	})
}
