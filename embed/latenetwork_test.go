package embed

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/cluster/ownaddr"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
)

// The machine gets two addresses after 5 s, and never a default route. The name m1 stands for the second address.
func TestLateNetwork(t *testing.T) {
	for name, x := range map[string]struct {
		join       []string
		cluster    string
		advertised []string
		waits      time.Duration
		want       string
	}{
		"new member":      {join: []string{"m1:1"}, waits: 5 * time.Second, want: "10.2.0.1"},
		"initial cluster": {cluster: "m1=http://10.1.0.1:1", waits: 5 * time.Second, want: "10.1.0.1"},
		"two peer URLs":   {cluster: "m1=http://10.1.0.1:2,m1=http://10.2.0.1:1", waits: 5 * time.Second, want: "10.2.0.1"},
		"on one machine":  {join: []string{"127.0.0.1:1"}, want: noAddress},
		"URLs are set":    {join: []string{"m1:1"}, advertised: []string{"http://m1:1"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewTestConfig(t.TempDir())
			c.Name, c.Join, c.InitialCluster = "m1", x.join, x.cluster
			c.ListenPeerURLs, c.AdvertisePeerURLs = []string{"http://0.0.0.0:1"}, x.advertised
			begun := time.Now()
			g := c.newGuesser()
			g.LookupHost = func(context.Context, string) ([]string, error) { return []string{"10.2.0.1"}, nil }
			g.Machine = func() ownaddr.Machine {
				m := ownaddr.Machine{Source: func(netip.Addr) netip.Addr { return netip.Addr{} }}
				if time.Since(begun) >= 5*time.Second {
					m.Addresses = []ownaddr.Address{{Prefix: netip.MustParsePrefix("10.1.0.1/24")}, {Prefix: netip.MustParsePrefix("10.2.0.1/24")}}
				}
				return m
			}
			got, err := c.resolved().awaitAddress(t.Context(), g, zap.NewNop())
			if err != nil || got != x.want || time.Since(begun) != x.waits {
				t.Errorf("%s: got %q, %v after %v, want %q after %v", name, got, err, time.Since(begun), x.want, x.waits)
			}
		})
	}
}

func TestGuessFollowsCertificates(t *testing.T) {
	ca := testcert.New(t)
	forPeers, forClients := ca.Issue(t.TempDir(), "peer", "10.2.0.1"), ca.Issue(t.TempDir(), "server", "10.3.0.1")
	c := NewTestConfig(t.TempDir())
	c.Join = []string{"10.1.0.1:1", "10.2.0.1:1", "10.3.0.1:1"}
	c.ListenPeerURLs, c.ListenClientURLs = []string{"https://0.0.0.0:1"}, []string{"https://0.0.0.0:2"}
	c.PeerTLS = TLSOptions{CertFile: forPeers.CertFile, KeyFile: forPeers.KeyFile}
	c.ClientTLS = TLSOptions{CertFile: forClients.CertFile, KeyFile: forClients.KeyFile}
	c.firstGuess = "10.1.0.1"
	c = c.resolved()
	g := c.newGuesser()
	g.Machine = func() ownaddr.Machine {
		m := ownaddr.Machine{Source: func(netip.Addr) netip.Addr { return netip.Addr{} }}
		for _, host := range g.Listed {
			m.Addresses = append(m.Addresses, ownaddr.Address{Prefix: netip.MustParsePrefix(host + "/24")})
		}
		return m
	}
	g = c.completeGuesser(g, must.Get(newSecurity(c, zap.NewNop()))(t))
	got := g.Follow(nil).Choose(nil, nil)
	if got.Peer[0] != "https://10.2.0.1:1" || got.Client[0] != "https://10.3.0.1:2" {
		t.Errorf("got %v and %v", got.Peer, got.Client)
	}
}
