package transport

import (
	"errors"
	"net"
	"testing"
)

// Each connection goes to the listener that choose selects, also if others still wait. Close ends the waiting.
func TestFork(t *testing.T) {
	ln := listen(t, "http")
	decisions := make(chan bool)
	first, second := Fork(ln, func(closed <-chan struct{}) bool {
		select {
		case d := <-decisions:
			return d
		case <-closed:
			return false
		}
	})
	accepted := make(chan string, 2)
	ended := make(chan error, 2)
	for name, l := range map[string]net.Listener{"first": first, "second": second} {
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					ended <- err
					return
				}
				_ = c.Close()
				accepted <- name
			}
		}()
	}
	for range 3 {
		transportDial(t, ln.Addr())
	}
	decisions <- true
	if got := <-accepted; got != "first" {
		t.Errorf("%s, want first", got)
	}
	decisions <- false
	if got := <-accepted; got != "second" {
		t.Errorf("%s, want second", got)
	}
	if err := errors.Join(first.Close(), second.Close()); err != nil { // one connection still waits
		t.Error(err)
	}
	for range 2 {
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept returned %v", err)
		}
	}
	if _, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		t.Error("the listener is still open")
	}
}
