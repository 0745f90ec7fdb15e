package server

import (
	"context"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/server/backup"
)

// archivedPlace implements [backup.ArchivePlace].
type archivedPlace struct{ n *Node }

func (p archivedPlace) Origin() uint64 { return p.n.admitter.Origin.Get() }

func (p archivedPlace) Copy() *archive.Copy {
	own := lineage.Of(p.n.admitter.Detector.Info())
	if !own.IsCopy {
		return nil
	}
	return &archive.Copy{Source: own.Source, GivenUp: own.GivenUp}
}

func (p archivedPlace) Noted(successors []archive.Successor) {
	var all []splitbrain.Successor
	for _, s := range successors {
		all = append(all, splitbrain.Successor(s))
	}
	p.n.admitter.Detector.Noted(all)
}

func (p archivedPlace) AwaitChoice(ctx context.Context) (backup.ArchiveChoice, bool) {
	detector := p.n.admitter.Detector
	c := detector.AwaitChoice(ctx)
	if c == nil {
		return backup.ArchiveChoice{}, false
	}
	return backup.ArchiveChoice{
		Successor: c.Successor,
		Time:      time.UnixMilli(c.UnixMs),
		Settle: func(omitted []*archive.Window, declined string) {
			outcome := splitbrain.Outcome{Declined: declined}
			for _, w := range omitted {
				outcome.Omitted = append(outcome.Omitted, splitbrain.Omitted{
					Position: w.End().String(),
					To:       w.Until().UTC(),
				})
			}
			detector.Settle(c, outcome)
		},
	}, true
}

// Addresses tells the voters apart from copies elsewhere. A loopback address is a different place on each machine. A
// member without a peer listener shares its URL with any other, so its place is its data directory.
func (p archivedPlace) Addresses() (all []string) {
	machine, _ := os.Hostname() // without a name, all machines look alike
	if !p.n.cfg.network.listens {
		dir, _ := filepath.Abs(p.n.cfg.DataDir)
		return []string{machine + " " + dir}
	}
	urls := slices.Clone(p.n.admitter.Detector.Info().PeerUrls) // an old disk may have come to a new machine
	for _, m := range p.n.data.Members().Members() {
		if !m.IsLearner {
			urls = append(urls, m.PeerURLs...)
		}
	}
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		at := u.Host + u.Path
		if ip, _ := netip.ParseAddr(u.Hostname()); ip.IsLoopback() || u.Hostname() == "localhost" ||
			strings.HasPrefix(u.Scheme, "unix") {
			at = machine + " " + at
		}
		all = append(all, at)
	}
	return all
}
