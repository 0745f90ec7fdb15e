package syserr

import (
	"net"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testport"
)

func TestErrorsOfSockets(t *testing.T) {
	address := testport.Address(t)
	_, err := net.Dial("tcp", address)
	if !Is(err, syscall.ECONNREFUSED) || Is(err, syscall.EADDRINUSE) {
		t.Errorf("a dial without a listener returns %v", err)
	}
	ln := must.Get(net.Listen("tcp", address))(t)
	defer ln.Close()
	_, err = net.Listen("tcp", address)
	if !Is(err, syscall.EADDRINUSE) || Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a second listener returns %v", err)
	}
}
