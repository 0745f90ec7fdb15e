package ownaddr

import (
	"net"
	"net/netip"
	"slices"

	"github.com/coordd/coordd/pkg/lazy"
)

// Machine is the network configuration of a machine at one moment.
type Machine struct {
	// Addresses includes those that the kernel still checks for duplicates, since they will work in a moment. It is
	// empty if a sandbox hides the interfaces.
	Addresses []Address
	// Source returns the local address on the route to a remote one, or the zero value if there is no route.
	Source func(remote netip.Addr) netip.Addr
}

// Address is an address of a machine, with the length of its network's prefix.
type Address struct {
	netip.Prefix
	Interface  string
	Unplugged  bool // the interface has no carrier, or is the loopback interface
	Temporary  bool // an IPv6 privacy address
	Deprecated bool // the kernel avoids it for new connections
}

// ThisMachine returns the present configuration of this machine.
func ThisMachine() Machine {
	interfaces, _ := net.Interfaces() // see Machine.Addresses
	return Machine{Addresses: addressesOf(interfaces), Source: source}
}

func newAddress(i net.Interface, ip netip.Addr, bits int) Address {
	return Address{
		Prefix:    netip.PrefixFrom(ip, bits),
		Interface: i.Name,
		Unplugged: i.Flags&net.FlagRunning == 0 || i.Flags&net.FlagLoopback != 0,
	}
}

// source implements Machine.Source. It connects a UDP socket, which sends nothing.
func source(remote netip.Addr) netip.Addr {
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(remote, discardPort)))
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	local, _ := c.LocalAddr().(*net.UDPAddr)
	return local.AddrPort().Addr().Unmap()
}

// containerBridges matches the interfaces that common tools create for containers and virtual machines. Their
// addresses are often the same on each machine.
var containerBridges = lazy.Regexp(`^(docker|podman|nerdctl|cni|virbr|lxcbr|lxdbr|incusbr|kube-|br-[0-9a-f]{12}$)`)

func (a Address) forContainers() bool { return containerBridges().MatchString(a.Interface) }

// inNetwork reports whether other machines can use ip in a URL.
func inNetwork(ip netip.Addr) bool {
	return ip.IsGlobalUnicast() || ip.Is4() && ip.IsLinkLocalUnicast()
}

func (m Machine) find(ip netip.Addr) (Address, bool) {
	if len(m.Addresses) == 0 {
		return Address{}, ip.IsValid() && m.Source(ip) == ip
	}
	i := slices.IndexFunc(m.Addresses, func(a Address) bool { return a.Addr() == ip })
	if i < 0 {
		return Address{}, false
	}
	return m.Addresses[i], true
}

// Has reports whether ip is an address of the machine.
func (m Machine) Has(ip netip.Addr) bool {
	_, found := m.find(ip)
	return found
}

// keeps reports whether the machine has ip, and is not going to drop it.
func (m Machine) keeps(ip netip.Addr) bool {
	a, found := m.find(ip)
	return found && !a.Temporary
}

// offers reports whether the machine keeps ip, and ip is not merely for its containers.
func (m Machine) offers(ip netip.Addr) bool {
	a, found := m.find(ip)
	return found && !a.Temporary && !a.forContainers()
}

// towards returns the stable local addresses on the routes to other machines.
func (m Machine) towards(remotes ...netip.Addr) (locals []netip.Addr) {
	for _, remote := range remotes {
		if m.Has(remote) {
			continue
		}
		if local := m.Source(remote); inNetwork(local) {
			locals = append(locals, m.stable(local))
		}
	}
	return locals
}

// stable returns the address that stands behind a temporary one. It returns ip if there is none.
func (m Machine) stable(ip netip.Addr) netip.Addr {
	temporary, _ := m.find(ip)
	if !temporary.Temporary {
		return ip
	}
	var samePrefix, others []netip.Addr
	for _, a := range m.Addresses {
		switch {
		case a.Interface != temporary.Interface, a.Temporary, !a.Addr().Is6(), !inNetwork(a.Addr()):
		case a.Deprecated && !temporary.Deprecated:
		case temporary.Contains(a.Addr()):
			samePrefix = append(samePrefix, a.Addr())
		case a.Addr().IsPrivate() == ip.IsPrivate():
			others = append(others, a.Addr())
		}
	}
	for _, found := range [][]netip.Addr{samePrefix, others} {
		if len(found) > 0 {
			return slices.MinFunc(found, netip.Addr.Compare)
		}
	}
	return ip
}

// only returns the machine's only address, or nil if it has none or several. IPv6 counts if there is no IPv4.
func (m Machine) only() []netip.Addr {
	var found []netip.Addr
	for _, a := range m.Addresses {
		if a.Addr().IsGlobalUnicast() && !a.Unplugged && !a.Deprecated && m.offers(a.Addr()) {
			found = append(found, a.Addr())
		}
	}
	if slices.ContainsFunc(found, netip.Addr.Is4) {
		found = slices.DeleteFunc(found, netip.Addr.Is6)
	}
	if len(found) != 1 {
		return nil
	}
	return found
}
