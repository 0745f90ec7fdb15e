package embed

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/backoff"
)

// A member that listens at all addresses, and has no URLs to advertise, advertises the address of its machine. This
// file is for a member that starts before the machine has one.

const (
	noAddress   = "localhost"
	addressLook = time.Second // interval at which the address is read until it is final
)

// findAddress is the type of machineAddress.
type findAddress func() (host string, final bool)

// routed returns the local address for the route to a remote one, or "". It connects a UDP socket, which sends nothing.
func routed(remote string) string {
	c, err := net.Dial("udp", remote)
	if err != nil {
		return ""
	}
	defer c.Close()
	if a, ok := c.LocalAddr().(*net.UDPAddr); ok && !a.IP.IsUnspecified() && (a.IP.To4() != nil || a.IP.IsGlobalUnicast()) {
		return a.IP.String()
	}
	return ""
}

// machineAddress returns the address of the default route of IPv4, which is final. Without one, it guesses from
// the running interfaces. The remote addresses are reserved for documentation.
func machineAddress() (host string, final bool) {
	if host := routed("192.0.2.1:9"); host != "" {
		return host, true
	}
	var found, v6 []string
	interfaces, _ := net.Interfaces() // none after an error
	for _, i := range interfaces {
		if i.Flags&net.FlagRunning == 0 || i.Flags&net.FlagLoopback != 0 {
			continue
		}
		addrs, _ := i.Addrs() // likewise
		for _, a := range addrs {
			switch n, ok := a.(*net.IPNet); {
			case !ok || !n.IP.IsGlobalUnicast():
			case n.IP.To4() != nil:
				found = append(found, n.IP.String())
			default:
				v6 = append(v6, n.IP.String())
			}
		}
	}
	return guessAddress(found, v6, routed("[2001:db8::1]:9")), false
}

// guessAddress selects among the addresses of a machine without a default route of IPv4. routed6 is the address of the
// default route of IPv6, or "".
func guessAddress(v4, v6 []string, routed6 string) string {
	switch {
	case len(v4) == 1:
		return v4[0]
	case routed6 != "":
		return routed6
	case len(v4) == 0 && len(v6) == 1:
		return v6[0]
	}
	return noAddress
}

// listensAtAll reports whether the host of a URL stands for all addresses.
func listensAtAll(raw string) bool {
	u, err := url.Parse(raw)
	return err == nil && net.ParseIP(u.Hostname()).IsUnspecified()
}

// isRemote reports whether an element of Config.Join may be on another machine.
func isRemote(address string) bool {
	host, _ := hostPort(address)
	return host != "" && host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// awaitAddress waits until the machine has an address, if a new member would otherwise ask other machines to
// call it at localhost. c must be resolved, and the caller must resolve it again.
func (c *Config) awaitAddress(ctx context.Context, find findAddress, lg *zap.Logger) error {
	if c.derivedPeerURLs == nil || !slices.ContainsFunc(c.ListenPeerURLs, listensAtAll) ||
		c.DiscoverySRV == "" && !slices.ContainsFunc(slices.Concat(c.Join, c.Discovery.Endpoints), isRemote) ||
		c.hasWAL() {
		return nil
	}
	const step = "start the network, or set --initial-advertise-peer-urls and --advertise-client-urls"
	for looks := 0; ; looks++ {
		if host, _ := find(); host != noAddress {
			return nil
		}
		if looks%30 == 0 {
			lg.Warn("this machine has neither a default route nor a single address to advertise; waiting", zap.String("next-step", step))
		}
		if err := backoff.Sleep(ctx, addressLook); err != nil {
			return fmt.Errorf("embed: this machine has no address to advertise: %s: %w", step, err)
		}
	}
}

// followAddress calls advertise whenever the address of the machine changes the derived URLs. It returns when the
// address is final, or when stop is closed. c must be resolved.
func (c *Config) followAddress(stop <-chan struct{}, find findAddress, advertise func(peer, client []string)) {
	var listenPeer, listenClient []string
	if c.derivedPeerURLs != nil && c.DiscoverySRV == "" {
		listenPeer = c.ListenPeerURLs
	}
	if c.derivedClientURLs != nil {
		listenClient = c.ListenClientURLs
	}
	if !slices.ContainsFunc(slices.Concat(listenPeer, listenClient), listensAtAll) {
		return
	}
	for peer, client := c.AdvertisePeerURLs, c.AdvertiseClientURLs; ; {
		host, final := find()
		p, cl := withHost(peer, listenPeer, host), withHost(client, listenClient, host)
		if host != noAddress && (!slices.Equal(p, peer) || !slices.Equal(cl, client)) {
			peer, client = p, cl
			advertise(peer, client)
		}
		if final {
			return
		}
		select {
		case <-time.After(addressLook):
		case <-stop:
			return
		}
	}
}

// withHost returns the advertised URLs, with host in those whose listen URL is for all addresses.
func withHost(advertised, listen []string, host string) []string {
	all := slices.Clone(advertised)
	for i := range min(len(all), len(listen)) {
		if u, err := url.Parse(all[i]); err == nil && listensAtAll(listen[i]) {
			u.Host = net.JoinHostPort(host, u.Port())
			all[i] = u.String()
		}
	}
	return all
}
