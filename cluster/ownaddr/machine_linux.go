package ownaddr

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// addressesOf returns the addresses of interfaces. It asks the kernel itself, because package net omits their flags.
func addressesOf(interfaces []net.Interface) (all []Address) {
	table, err := syscall.NetlinkRIB(syscall.RTM_GETADDR, syscall.AF_UNSPEC)
	if err != nil {
		return nil
	}
	messages, _ := syscall.ParseNetlinkMessage(table) // none after an error
	for _, m := range messages {
		if m.Header.Type != syscall.RTM_NEWADDR {
			continue
		}
		var header syscall.IfAddrmsg
		if _, err := binary.Decode(m.Data, binary.NativeEndian, &header); err != nil {
			continue
		}
		i := slices.IndexFunc(interfaces, func(i net.Interface) bool { return i.Index == int(header.Index) })
		ip := localEnd(&m)
		if i < 0 || !ip.IsValid() || header.Flags&syscall.IFA_F_DADFAILED != 0 {
			continue
		}
		a := newAddress(interfaces[i], ip, int(header.Prefixlen))
		a.Temporary = ip.Is6() && header.Flags&syscall.IFA_F_TEMPORARY != 0 // with IPv4, this bit means "secondary"
		a.Deprecated = header.Flags&syscall.IFA_F_DEPRECATED != 0
		all = append(all, a)
	}
	return all
}

// localEnd returns the address in a message. On a point-to-point link, IFA_ADDRESS is the other end.
func localEnd(m *syscall.NetlinkMessage) (ip netip.Addr) {
	attributes, _ := syscall.ParseNetlinkRouteAttr(m) // none after an error
	for _, a := range attributes {
		if a.Attr.Type == syscall.IFA_LOCAL || a.Attr.Type == syscall.IFA_ADDRESS && !ip.IsValid() {
			ip, _ = netip.AddrFromSlice(a.Value)
		}
	}
	return ip
}
