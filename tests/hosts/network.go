package hosts

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/faults"
)

const (
	domain = ".coordd.test"
	// clientMachine is the name of the namespace of the test. It is also the router of the others.
	clientMachine = "clients"
)

// These are the last bytes of addresses. Members have those below firstNameServer.
const (
	firstNameServer = 53
	clientNumber    = 100
	firstProxy      = 201
)

// network is a bridge with machines, in one address family.
type network struct {
	t        *testing.T
	ipv6     bool
	names    *nameServers
	machines map[string]*machine // by name; complete before the first fault

	mu    sync.Mutex                        // guards rules, and is held while they are installed
	rules map[string]map[string]faults.Rule // by receiver and sender
}

// machine is a network namespace with a host name.
type machine struct {
	name   string
	mac    string
	number int      // the last byte of its address
	enter  []string // the command that runs its arguments on the machine
}

// newNetwork creates the bridge and the name servers.
func newNetwork(t *testing.T, ipv6 bool) *network {
	if os.Getenv(isolatedVariable) == "" {
		t.Fatal("a deployment would change the network of this machine: call Isolated first")
	}
	own := &machine{name: clientMachine, mac: mac(clientNumber), number: clientNumber}
	n := &network{t: t, ipv6: ipv6, machines: map[string]*machine{own.name: own}, rules: map[string]map[string]faults.Rule{}}
	must.OK(t, own.run(`
		echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
		ip link set lo up
		ip link add lan address %s type bridge mcast_snooping 0
		ip link set lan up
		ip address add %s dev lan`, own.mac, n.prefix(own.number)))
	servers := []netip.Addr{n.address(firstNameServer), n.address(firstNameServer + 1)}
	for _, address := range servers {
		must.OK(t, own.run("ip address add %s dev lan nodad", address))
	}
	n.names = newNameServers(t, servers)
	return n
}

func mac(number int) string { return fmt.Sprintf("02:00:00:00:00:%02x", number) }

// address returns the address that ends with a number.
func (n *network) address(number int) netip.Addr { return n.prefix(number).Addr() }

// prefix returns the address that ends with a number, with the length of its subnet.
func (n *network) prefix(number int) netip.Prefix {
	if n.ipv6 {
		return netip.MustParsePrefix(fmt.Sprintf("fd00::%d/64", number))
	}
	return netip.MustParsePrefix(fmt.Sprintf("10.0.0.%d/24", number))
}

// wildcard returns the host with which a server listens on all addresses.
func (n *network) wildcard() string {
	if n.ipv6 {
		return "[::]"
	}
	return "0.0.0.0"
}

// add creates a machine. Like many real ones, it has a bridge for containers, whose address no other
// machine can reach, and it prefers temporary IPv6 addresses.
func (n *network) add(name string, number int) *machine {
	t := n.t
	dir := t.TempDir()
	netFile, utsFile := filepath.Join(dir, "net"), filepath.Join(dir, "uts")
	nsenter := must.Get(exec.LookPath("nsenter"))(t)
	m := &machine{name: name, mac: mac(number), enter: []string{nsenter, "--net=" + netFile, "--uts=" + utsFile}}
	t.Cleanup(func() { // so that the directory can be removed
		_ = syscall.Unmount(netFile, syscall.MNT_DETACH)
		_ = syscall.Unmount(utsFile, syscall.MNT_DETACH)
	})
	must.OK(t, n.machines[clientMachine].run(`
		name=%s mac=%s net=%q uts=%q
		touch "$net" "$uts"
		unshare --net="$net" --uts="$uts" hostname $name
		ip link add to-$name type veth peer name eth0 address $mac netns "$net"
		ip link set to-$name master lan up`, name, m.mac, netFile, utsFile))
	must.OK(t, m.run(`
		echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad
		echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
		ip link set lo up
		ip link set eth0 up
		ip link add docker0 type bridge
		ip address add 172.17.0.1/16 dev docker0
		ip link set docker0 up`))
	must.OK(t, n.assign(m, number))
	n.machines[name] = m
	return m
}

// assign replaces the addresses of a machine, and updates its name in DNS.
func (n *network) assign(m *machine, number int) error {
	m.number = number
	n.names.set(m.name+domain, n.address(number))
	flags := ""
	if n.ipv6 {
		flags = "nodad mngtmpaddr"
	}
	return m.run(`
		ip address flush dev eth0 scope global
		ip address add %s dev eth0 %s
		ip route replace default via %s`, n.prefix(number), flags, n.address(clientNumber))
}

// replaceTemporary gives a machine a new temporary IPv6 address, as the kernel does after some days.
func (n *network) replaceTemporary(m *machine) error {
	return m.run(`
		ip -6 address flush dev eth0 temporary
		ip address change %s dev eth0 nodad mngtmpaddr
		ip -6 address show dev eth0 temporary | grep -q inet6`, n.prefix(m.number))
}

// setLink applies a rule to the TCP packets from one machine to another. A slow link loses a fifth of
// them, because not every kernel can delay packets.
func (n *network) setLink(from, to string, rule faults.Rule) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rules[to] == nil {
		n.rules[to] = map[string]faults.Rule{}
	}
	n.rules[to][from] = rule
	commands := `
		add table inet faults
		add chain inet faults input { type filter hook input priority 0; }
		flush chain inet faults input`
	for sender, rule := range n.rules[to] {
		match := "\nadd rule inet faults input meta l4proto tcp ether saddr " + n.machines[sender].mac
		switch {
		case rule.Cut:
			commands += match + " drop"
		case rule.Delay > 0:
			commands += match + " numgen random mod 5 0 drop"
		}
	}
	if err := n.machines[to].run("echo '%s' | nft -f -", commands); err != nil {
		n.t.Error(err)
	}
}

// command returns the arguments that run a program on the machine.
func (m *machine) command(args ...string) []string { return slices.Concat(m.enter, args) }

// run formats a script, and runs it on the machine.
func (m *machine) run(format string, values ...any) error {
	script := fmt.Sprintf(format, values...)
	args := m.command("sh", "-ec", script)
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("on %s: %s\n%w: %s", m.name, script, err, out)
	}
	return nil
}
