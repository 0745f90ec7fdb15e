package ownaddr

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Machines of the tests, see machine.
const (
	frontOnly   = "eth0 10.0.0.1/24 default"
	twoNetworks = frontOnly + ", eth1 10.1.0.1/24"
	withPrivacy = "eth0 fd00::abcd/64 temporary default, eth0 fd00::1/64"
	docker      = "docker0 172.17.0.1/16"
)

// machine returns a Machine for a list of "INTERFACE ADDRESS FLAGS". The first address with a matching prefix is the
// source of a route, or else the one with the flag "default".
func machine(text string) (m Machine) {
	var defaults []netip.Addr
	for line := range strings.SplitSeq(text, ",") {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		a := Address{
			Interface: words[0], Prefix: netip.MustParsePrefix(words[1]),
			Temporary: slices.Contains(words, "temporary"), Deprecated: slices.Contains(words, "deprecated"),
		}
		m.Addresses = append(m.Addresses, a)
		if slices.Contains(words, "default") {
			defaults = append(defaults, a.Addr())
		}
	}
	m.Source = func(remote netip.Addr) netip.Addr {
		for _, a := range m.Addresses {
			if a.Contains(remote) {
				return a.Addr()
			}
		}
		for _, ip := range defaults {
			if ip.Is4() == remote.Is4() {
				return ip
			}
		}
		return netip.Addr{}
	}
	return m
}

// guesser returns a Guesser on the machine to which text points. Its peer port is 1, and its client port is 2.
func guesser(text *string, listed string) *Guesser {
	zone := map[string]string{"me": "10.1.0.1", "other": "10.1.0.2", "debian": "127.0.1.1", "everything": "172.17.0.1 10.0.0.1 10.1.0.1"}
	return &Guesser{
		Listed:  strings.Fields(listed),
		Peer:    URLs{All: urls("localhost", "1"), Guessed: []int{0}},
		Client:  URLs{All: urls("localhost", "2"), Guessed: []int{0}},
		Machine: func() Machine { return machine(*text) },
		LookupHost: func(_ context.Context, host string) ([]string, error) {
			return strings.Fields(zone[host]), nil
		},
	}
}

func urls(hosts, port string) (all []string) {
	for host := range strings.FieldsSeq(hosts) {
		all = append(all, "http://"+net.JoinHostPort(host, port))
	}
	return all
}

func TestGuess(t *testing.T) {
	const none = "invalid IP"
	for name, x := range map[string]struct{ machine, listed, want string }{
		"default route":           {twoNetworks, "", "10.0.0.1"},
		"unknown name":            {twoNetworks, "typo", "10.0.0.1"},
		"listed name":             {twoNetworks, "me", "10.1.0.1"},
		"listed second address":   {twoNetworks + ", eth1 10.1.0.9/24", "10.1.0.2 10.1.0.9", "10.1.0.9"},
		"own name is loopback":    {twoNetworks, "debian other", "10.1.0.1"},
		"own name is everything":  {twoNetworks + "," + docker, "everything other", "10.1.0.1"},
		"members in containers":   {frontOnly + "," + docker, "172.17.0.2", "172.17.0.1"},
		"temporary":               {withPrivacy, "fd00::2", "fd00::1"},
		"temporary by default":    {withPrivacy, "", "fd00::1"},
		"temporary and DHCPv6":    {"eth0 fd00::abcd/64 temporary default, eth0 fe80::1/64, eth0 fd01::1/128", "", "fd01::1"},
		"temporary, old stable":   {withPrivacy + " deprecated, eth0 fd00::5/64", "", "fd00::5"},
		"only temporary":          {"eth0 fd00::abcd/64 temporary default", "", "fd00::abcd"},
		"IPv6 and any bridge":     {"box 172.17.0.1/16, eth0 fd00::1/64 default", "", "fd00::1"},
		"IPv6 without a route":    {docker + ", eth0 fd00::1/64", "", "fd00::1"},
		"one of each":             {"eth0 fd00::1/64, eth0 10.0.0.1/24", "", "10.0.0.1"},
		"only a bridge":           {docker, "other", none},
		"only link-local":         {"eth0 fe80::1/64 default", "fd00::2", none},
		"several without a route": {"eth0 10.0.0.1/24, eth1 10.1.0.1/24, eth1 fd00::1/64", "", none},
		"no network":              {"", "me", none},
	} {
		g := guesser(&x.machine, x.listed)
		g.LookUp(t.Context())
		if got := g.Guess(); got.String() != x.want {
			t.Errorf("%s: got %v, want %s", name, got, x.want)
		}
	}
}

// DNS fails at first, then answers slowly, and then fails again.
func TestUnreliableDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guesser(new(twoNetworks), "other")
		for i, want := range []string{"10.0.0.1", "10.1.0.1", "10.1.0.1"} {
			g.LookupHost = func(ctx context.Context, _ string) ([]string, error) {
				time.Sleep(20 * time.Second)
				if i != 1 {
					return nil, errors.New("no name server")
				}
				return []string{"10.1.0.2"}, ctx.Err()
			}
			g.LookUp(t.Context())
			if got := g.Guess(); got.String() != want {
				t.Errorf("step %d: got %v, want %s", i, got, want)
			}
		}
	})
}

func TestGuessForCluster(t *testing.T) {
	for name, x := range map[string]struct{ leader, silent, want string }{
		"cluster in the listed network": {"10.1.0.2", "", "10.1.0.1"},
		"cluster in the other network":  {"10.0.0.2", "", "10.0.0.1"},
		"leader behind a router":        {"10.9.0.2", "", "10.1.0.1"},
		"lost disk":                     {"10.9.0.2", "10.0.0.3 10.0.0.1", "10.0.0.1"},
		"bridge of another machine":     {"10.1.0.2", "172.17.0.1", "10.1.0.1"},
	} {
		g := guesser(new(twoNetworks+","+docker), "10.1.0.1 10.1.0.2")
		if got := g.GuessFor(urls(x.leader, "1"), urls(x.silent, "1")); got.String() != x.want {
			t.Errorf("%s: got %v, want %s", name, got, x.want)
		}
	}
}
