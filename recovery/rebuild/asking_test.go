package rebuild

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/probecases"
	"github.com/coordd/coordd/member"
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

// oneScheme is a process that answers only at one URL.
type oneScheme struct {
	ask.Network
	url string
}

func (n oneScheme) Info(ctx context.Context, to ask.Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	if to.URL != n.url {
		return nil, errors.New("remote error: tls: bad certificate")
	}
	return n.Network.Info(ctx, to, r)
}

// A snapshot from before TLS was turned on or off has the members with the other scheme.
func TestOtherSchemeInASourceAddsNoDoubt(t *testing.T) {
	const plain, secure = "http://other.test:2380", "https://other.test:2380"
	for _, c := range probecases.All() {
		for now, before := range map[string]string{plain: secure, secure: plain} {
			synctest.Test(t, func(t *testing.T) {
				m := Machine{
					Addresses: []ask.Address{{URL: now}},
					Network:   oneScheme{c.Peer, now},
					Dial:      c.Peer.Dial,
					Progress:  func(string, int64, int64) {},
				}
				old := &Source{}
				old.members = []*member.Member{{PeerURLs: []string{before}}}
				f := facts{peers: must.Get(m.askAll(t.Context(), []*Source{old}))(t)}
				if got := f.unclearAnswers(); (len(got) > 0) != (c.Rebuild == "unclear") {
					t.Errorf("%s at %s: got %v", c.Name, now, got)
				}
			})
		}
	}
}

// The settings of the first member of a cluster that has grown do not list the others.
func TestOtherSchemeOfAnUnlistedMember(t *testing.T) {
	const plain, secure = "http://other.test:2380", "https://other.test:2380"
	for _, c := range probecases.All() {
		synctest.Test(t, func(t *testing.T) {
			m := Machine{
				Network: oneScheme{c.Peer, secure},
				Dial: func(ctx context.Context, to ask.Address) error {
					if to.URL == plain {
						return nil
					}
					return c.Peer.Dial(ctx, to)
				},
				Progress: func(string, int64, int64) {},
			}
			data := &Source{}
			data.members = []*member.Member{{PeerURLs: []string{plain, secure}}}
			f := facts{peers: must.Get(m.askAll(t.Context(), []*Source{data}))(t)}
			// A connection that fails does not show who has accepted the other one.
			want := c.Rebuild == "unclear" || c.Peer.Dial(t.Context(), ask.Address{}) != nil
			if got := f.unclearAnswers(); (len(got) > 0) != want {
				t.Errorf("%s: got %v", c.Name, got)
			}
		})
	}
}
