//go:build !linux

package ownaddr

import (
	"net"
	"net/netip"
)

// addressesOf returns the addresses of interfaces. It cannot tell which are temporary, so a member leaves such an
// address only when the machine has dropped it.
func addressesOf(interfaces []net.Interface) (all []Address) {
	for _, i := range interfaces {
		addresses, _ := i.Addrs() // none after an error
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				all = append(all, newAddress(i, p.Addr(), p.Bits()))
			}
		}
	}
	return all
}
