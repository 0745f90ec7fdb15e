package embed

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// The machine gets an address after 5 s, and a default route with another one after 10 s.
func TestLateNetwork(t *testing.T) {
	for name, x := range map[string]struct {
		join         string
		peer, client bool // whether the URLs are derived
		waits        time.Duration
		want         string
	}{
		"new member":     {"m1:2380", true, true, 5 * time.Second, "[http://b:1] [http://b:2]"},
		"on one machine": {"127.0.0.1:2380", true, false, 0, "[http://b:1] [http://localhost:2]"},
		"URLs are set":   {"m1:2380", false, false, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := NewTestConfig(t.TempDir())
			c.Join = []string{x.join}
			c.ListenPeerURLs, c.AdvertisePeerURLs = []string{"http://0.0.0.0:1"}, []string{"http://localhost:1"}
			c.ListenClientURLs, c.AdvertiseClientURLs = []string{"http://[::]:0"}, []string{"http://localhost:2"}
			if x.peer {
				c.derivedPeerURLs = c.AdvertisePeerURLs
			}
			if x.client {
				c.derivedClientURLs = c.AdvertiseClientURLs
			}
			begun := time.Now()
			find := func() (string, bool) {
				step := time.Since(begun) / (5 * time.Second)
				return []string{noAddress, "a", "b"}[step], step == 2
			}
			if err := c.awaitAddress(t.Context(), find, zap.NewNop()); err != nil || time.Since(begun) != x.waits {
				t.Errorf("%s: waited for %v: %v", name, time.Since(begun), err)
			}
			got := ""
			c.followAddress(nil, find, func(peer, client []string) { got = fmt.Sprint(peer, client) })
			if got != x.want {
				t.Errorf("%s: advertises %q, want %q", name, got, x.want)
			}
		})
	}
}
