package rebuild

import (
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/probecases"
)

func TestProbeCases(t *testing.T) {
	for _, c := range probecases.All() {
		synctest.Test(t, func(t *testing.T) {
			m := Machine{
				Addresses: []ask.Address{{URL: probecases.URL}},
				Network:   c.Peer,
				Dial:      c.Peer.Dial,
				Progress:  func(string, int64, int64) {},
			}
			got := "runs"
			switch peers := must.Get(m.askAll(t.Context(), nil))(t); {
			case len(peers) == 0:
				got = "gone"
			case peers[0].unclear != "":
				got = "unclear"
			case peers[0].waits:
				got = "damaged"
			}
			if got != c.Rebuild {
				t.Errorf("%s: got %s, want %s", c.Name, got, c.Rebuild)
			}
		})
	}
}

// The settings and --endpoints can lead to the same member.
func TestRepeatedAddressIsOnePeer(t *testing.T) {
	for _, c := range probecases.All() {
		synctest.Test(t, func(t *testing.T) {
			m := Machine{
				Addresses: []ask.Address{{URL: probecases.URL}, {URL: probecases.URL}},
				Network:   c.Peer,
				Dial:      c.Peer.Dial,
				Progress:  func(string, int64, int64) {},
			}
			if peers := must.Get(m.askAll(t.Context(), nil))(t); len(peers) > 1 {
				t.Errorf("%s: got %v", c.Name, peers)
			}
		})
	}
}
