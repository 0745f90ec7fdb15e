package ownaddr

import (
	"net/netip"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// The kernel's addresses are read in a network namespace of the test.
func TestThisMachine(t *testing.T) {
	ip := testenv.Debian(t, "ip", "iproute2")
	if !testenv.InsideMountNamespace(t) {
		return
	}
	runtime.LockOSThread() // the thread and its namespace end with the test
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		t.Skipf("the system does not allow network namespaces: %v", err)
	}
	const setup = `
		$0 link add eth0 type veth peer name eth1
		echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
		echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad
		echo 1000 >/proc/sys/net/ipv6/conf/eth1/dad_transmits
		$0 link set eth0 up
		$0 link set eth1 up
		$0 address add fd00::1/64 dev eth0 nodad mngtmpaddr
		$0 address add fd01::1/64 dev eth1
		$0 address add 10.0.0.1/24 dev eth0
		$0 address add 10.0.0.9/24 dev eth0
		$0 address add 10.1.0.1 peer 10.1.0.2 dev eth1`
	if out, err := exec.Command("sh", "-ec", setup, ip).CombinedOutput(); err != nil {
		t.Skipf("the system lacks veth or IPv6: %v: %s", err, out)
	}
	m := ThisMachine()
	i := slices.IndexFunc(m.Addresses, func(a Address) bool { return a.Temporary })
	if i < 0 || m.stable(m.Addresses[i].Addr()) != netip.MustParseAddr("fd00::1") {
		t.Errorf("no temporary address stands for fd00::1 in %v", m.Addresses)
	}
	for listed, want := range map[string]string{
		"fd00::2":  "fd00::1",  // the route has a temporary address
		"fd01::1":  "fd01::1",  // tentative
		"10.0.0.9": "10.0.0.9", // secondary
		"10.1.0.2": "10.1.0.1", // the other end of a tunnel
	} {
		g := &Guesser{Listed: []string{listed}, Machine: ThisMachine}
		if got := g.Guess(); got.String() != want {
			t.Errorf("with %s listed: got %v, want %s", listed, got, want)
		}
	}
}
