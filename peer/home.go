package peer

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/dial"
)

// atHome reports whether a URL of this member names an address of this machine. A cloned machine
// with the same flags has none. With callbacks, it could vote beside its original. The addresses of
// a custom dialer cannot be checked.
func (t *Transport) atHome(ctx context.Context) bool {
	if t.cfg.Dialer != nil {
		return true
	}
	own, _ := net.InterfaceAddrs() // without them, only loopback counts
	local := func(address string) bool {
		address, _, _ = strings.Cut(address, "%") // without the zone
		ip := net.ParseIP(address)
		return ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
			n, ok := a.(*net.IPNet)
			return ok && n.IP.Equal(ip)
		})
	}
	return slices.ContainsFunc(t.cfg.URLs(), func(url string) bool {
		to, _ := parseURL(url)
		host, _, _ := net.SplitHostPort(to.addr)
		ips, _ := dial.LookupHost(ctx, host) // a failure proves no address
		return slices.ContainsFunc(ips, local)
	})
}
