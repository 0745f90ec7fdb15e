// Package machine turns the settings of a member into a [rebuild.Machine]. The commands rebuild and rejoin and a start
// with an order all use it, so that the plan of the command is that of the start.
package machine

import (
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/forming/ownurls"
	"github.com/coordd/coordd/internal/forming/rebuild"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server/founding"
)

// Settings are those of the member. Fields without a comment are as in server.Config.
type Settings struct {
	Dir      datadir.Dir
	Name     string
	PeerURLs []string
	// DefaultPeerURLs count if neither the other settings nor the data have an address.
	DefaultPeerURLs []string
	InitialCluster  string
	Join            []string
	Expect          int
	Replica         bool
	LookupHost      func(ctx context.Context, host string) ([]string, error)
}

// lookUpTime is the time for which DNS may take to resolve a name in --join.
const lookUpTime = 5 * time.Second

// Of returns the machine of a member, without its network.
func Of(ctx context.Context, s Settings) rebuild.Machine {
	m := rebuild.Machine{
		Dir:             s.Dir,
		Name:            s.Name,
		PeerURLs:        s.PeerURLs,
		DefaultPeerURLs: s.DefaultPeerURLs,
		Joins:           len(s.Join) > 0,
		Replica:         s.Replica,
	}
	m.Host, _ = os.Hostname()
	// A member with data also runs with a list that is outdated or invalid.
	initial, _ := member.ParseInitialCluster(s.InitialCluster, "")
	for _, other := range initial {
		for _, peerURL := range other.PeerURLs {
			m.Addresses = append(m.Addresses, ask.Address{URL: peerURL})
		}
		if other.Name != s.Name {
			continue
		}
		m.DefaultPeerURLs = other.PeerURLs
		if urls, err := ownurls.Respell(ctx, net.DefaultResolver, s.Name, s.InitialCluster, m.PeerURLs); err == nil {
			m.PeerURLs = urls
		}
	}
	own := slices.Concat(m.PeerURLs, m.DefaultPeerURLs)
	if len(own) == 0 {
		return m
	}
	joined := founding.Resolve(ctx, founding.Config{
		PeerURLs:   own,
		Join:       s.Join,
		LookupHost: s.LookupHost,
		Timeout:    lookUpTime,
	})
	for _, name := range slices.Sorted(maps.Keys(joined)) {
		m.Addresses = append(m.Addresses, ask.Address(joined[name]))
	}
	return m
}

// Voters returns the number of voters that the settings show, or 0. A cluster that has grown lists more members in
// --join than it was bootstrapped with.
func (s Settings) Voters() int {
	if s.Expect < len(s.Join) {
		return 0
	}
	return s.Expect
}
