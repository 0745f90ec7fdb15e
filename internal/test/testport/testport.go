// Package testport reserves TCP ports for tests.
//
// A reserved port stays free while nobody listens on it: before a process starts, and while a member
// is down. It is below the range from which the kernel chooses ports. Other tests, also those of other
// processes, skip it, because the test holds the UDP port with the same number until it ends.
package testport

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
)

// The range of reserved ports.
const low, high = 12000, 32000

// Reserve returns the first of n successive ports. They are reserved until the test ends.
func Reserve(t testing.TB, n int) int {
	t.Helper()
	for range 1000 {
		if first := low + rand.IntN(high-low-n); reserveFrom(t, first, n) {
			return first
		}
	}
	t.Fatalf("found no %d free ports between %d and %d", n, low, high)
	return 0
}

// Address returns a loopback address with a reserved port.
func Address(t testing.TB) string {
	t.Helper()
	return address(Reserve(t, 1))
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// reserveFrom reports whether it has reserved n ports from first on.
func reserveFrom(t testing.TB, first, n int) bool {
	for port := first; port < first+n; port++ {
		mark, err := markPort(port)
		if err != nil {
			return false
		}
		t.Cleanup(func() { _ = mark.Close() }) // nothing was sent
		if !unused(port) {
			return false
		}
	}
	return true
}

// markPort opens the socket that shows other tests that a port is reserved.
func markPort(port int) (io.Closer, error) {
	if runtime.GOOS == "windows" {
		// Go cannot open UDP sockets under Wine 8.
		return net.Listen("tcp", fmt.Sprintf("127.0.0.2:%d", port))
	}
	return net.ListenPacket("udp", address(port))
}

// unused reports whether no other program listens on a port.
func unused(port int) bool {
	ln, err := net.Listen("tcp", address(port))
	if err != nil {
		return false
	}
	stopListening(ln.(*net.TCPListener))
	return ln.Close() == nil
}
