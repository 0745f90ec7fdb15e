package founding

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

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/ownaddr"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/dial"
)

// lateContext has a deadline that passes a moment before it ends, as every context has for a gRPC call.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

// A question that fails because the start is given up is not the reason for which the member has waited.
func TestReasonSurvivesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadline := time.Now().Add(5 * time.Second)
		ctx, cancel := context.WithDeadline(t.Context(), deadline.Add(time.Millisecond))
		defer cancel()
		f, err := New(Config{
			PeerURLs: []string{"http://a:2380"}, Join: []string{"b:2380"}, FS: simfs.NewMem(), Dir: "/",
			Ask: func(context.Context, ask.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
				if time.Now().Before(deadline) {
					return nil, errors.New("connection refused")
				}
				return nil, context.DeadlineExceeded
			},
			Pause: time.Second, Timeout: time.Second, Logger: zap.NewNop(),
		})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Run(lateContext{ctx, deadline})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("got %v", err)
		}
	})
}

// slowDNS answers each question after 5 s, with the address 10.1.0.2.
type slowDNS struct{ dial.Resolver }

func (slowDNS) LookupIPAddr(context.Context, string) ([]net.IPAddr, error) {
	time.Sleep(5 * time.Second)
	return []net.IPAddr{{IP: net.IPv4(10, 1, 0, 2)}}, nil
}

func TestResolveWithSlowDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := &dial.Names{Resolver: slowDNS{}}
		got := Resolve(t.Context(), Config{
			PeerURLs: []string{"http://a:1"}, Join: []string{"dns://all:1"}, LookupHost: names.LookupHost, Timeout: time.Second,
		})
		if got["http://10.1.0.2:1"].Dial != "10.1.0.2:1" {
			t.Errorf("got %v", got)
		}
	})
}

// A member has started before its network, and joins with a corrected guess. Its machine has two addresses.
func TestJoinCorrectsGuess(t *testing.T) {
	const listed, second, leader = "http://10.1.0.1:1", "http://10.2.0.1:1", "http://10.1.0.2:1"
	for name, x := range map[string]struct{ stored, answering, want string }{
		"new member":                       {"http://10.1.0.3:1", leader, listed},
		"lost its disk":                    {second, leader, second},
		"a running member has the address": {second, second, listed},
	} {
		synctest.Test(t, func(t *testing.T) {
			guesser := &ownaddr.Guesser{
				Listed: []string{"10.1.0.1", "10.1.0.2"},
				Peer:   ownaddr.URLs{All: []string{"http://localhost:1"}, Guessed: []int{0}},
				Machine: func() ownaddr.Machine {
					return ownaddr.Machine{
						Addresses: []ownaddr.Address{{Prefix: netip.MustParsePrefix("10.1.0.1/24")}, {Prefix: netip.MustParsePrefix("10.2.0.1/24")}},
						Source:    func(netip.Addr) netip.Addr { return netip.Addr{} },
					}
				},
			}
			var got []string
			f, err := New(Config{
				PeerURLs: guesser.Peer.All, Join: []string{leader}, FS: simfs.NewMem(), Dir: "/",
				Ask: func(context.Context, ask.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
					return &peerpb.FoundResponse{
						Member:    &peerpb.FoundingMember{Id: 2, PeerUrls: []string{x.answering}},
						ClusterId: 9, LeaderUrls: []string{leader}, ServedUrls: []string{leader, x.stored},
					}, nil
				},
				AskToJoin: func(_ context.Context, _ string, r *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
					got = r.PeerUrls
					return &peerpb.JoinResponse{ClusterId: 9}, nil
				},
				Pause: time.Second, Timeout: time.Second, JoinTimeout: time.Second, Logger: zap.NewNop(),
			})
			if err != nil {
				t.Fatal(err)
			}
			f.Guesser = guesser
			if _, err := f.Run(t.Context()); err != nil || !slices.Equal(got, []string{x.want}) {
				t.Errorf("%s: joins at %v, want %s; error: %v", name, got, x.want, err)
			}
		})
	}
}
