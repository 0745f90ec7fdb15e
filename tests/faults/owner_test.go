package faults

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// The lookup of a single socket finds its inode, but not after it was closed, and not at another port.
func TestLookUp(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	defer ln.Close()
	c, err := net.Dial("tcp", ln.Addr().String())
	must.OK(t, err)
	defer c.Close()
	local, remote := c.LocalAddr().(*net.TCPAddr).Port, ln.Addr().(*net.TCPAddr).Port
	inode, found := lookUp(local, remote)
	if !found {
		// ss prints the round-trip time only if sock_diag answers, since /proc/net/tcp lacks it.
		if out, _ := exec.Command("ss", "-tin", "src", c.LocalAddr().String()).Output(); bytes.Contains(out, []byte(" rtt:")) {
			t.Fatalf("lookUp misses a socket that ss finds:\n%s", out)
		}
		t.Skip("the kernel does not answer sock_diag, or ss is not installed")
	}
	if !has(os.Getpid(), fmt.Sprintf("socket:[%d]", inode)) {
		t.Errorf("this process has no socket with the inode %d", inode)
	}
	if _, found := lookUp(local, 1); found {
		t.Error("found a socket to another port")
	}
	must.OK(t, c.Close())
	if got, err := inodeOf(local, ln); err == nil {
		t.Errorf("a closed socket has the inode %s", got)
	}
}
