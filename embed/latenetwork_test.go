package embed

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/forming/ownaddr"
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
