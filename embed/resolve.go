package embed

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
)

// inProcessURL is the advertised peer URL of a member that other members cannot reach.
const inProcessURL = "http://in-process:2380"

// resolved returns a copy in which fields that are empty have the values that follow from others.
func (c *Config) resolved() *Config {
	r, _ := c.mergeGroups() // Validate reports the error
	for _, p := range []*[]string{&r.ListenPeerURLs, &r.ListenClientURLs, &r.ListenClientHTTPURLs, &r.ListenMetricsURLs, &r.AdvertisePeerURLs, &r.AdvertiseClientURLs} {
		*p = slices.Clone(*p)
	}
	if r.Dir == "" {
		r.Dir = r.Name + ".etcd"
	}
	if len(r.AdvertisePeerURLs) == 0 {
		r.AdvertisePeerURLs = reachable(r.ListenPeerURLs)
	}
	if len(r.AdvertisePeerURLs) == 0 {
		r.AdvertisePeerURLs = []string{inProcessURL}
	}
	if len(r.AdvertiseClientURLs) == 0 {
		r.AdvertiseClientURLs = reachable(r.ListenClientURLs)
	}
	if r.InitialCluster == "" && !r.discovers() {
		var pairs []string
		for _, u := range r.AdvertisePeerURLs {
			pairs = append(pairs, r.Name+"="+u)
		}
		r.InitialCluster = strings.Join(pairs, ",")
	}
	return r
}

// reachable returns the URLs at which others reach the given listen URLs. It replaces a host that
// stands for all addresses, such as 0.0.0.0, by the address of this machine.
func reachable(listen []string) []string {
	var all []string
	for _, raw := range listen {
		u, err := url.Parse(raw)
		if err != nil {
			continue // Validate reports it
		}
		if ip := net.ParseIP(u.Hostname()); ip != nil && ip.IsUnspecified() {
			u.Host = net.JoinHostPort(localAddress(), u.Port())
		}
		all = append(all, u.String())
	}
	return all
}

// localAddress returns the address of this machine in its network, or localhost if it has none. It
// connects a UDP socket, which sends nothing but selects the local address for the route. The
// remote address is reserved for documentation.
func localAddress() string {
	c, err := net.Dial("udp", "192.0.2.1:9")
	if err != nil {
		return "localhost"
	}
	defer c.Close()
	host, _, err := net.SplitHostPort(c.LocalAddr().String())
	if err != nil {
		return "localhost"
	}
	return host
}

// withPort returns a listen URL. If its port is 0, withPort replaces it by that of addr, which the
// system has chosen.
func withPort(raw string, addr net.Addr) string {
	u, err := url.Parse(raw)
	tcp, ok := addr.(*net.TCPAddr)
	if err != nil || !ok || u.Port() != "0" {
		return raw
	}
	u.Host = net.JoinHostPort(u.Hostname(), fmt.Sprint(tcp.Port))
	return u.String()
}
