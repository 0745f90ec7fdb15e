package founding

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
)

// guessAgain corrects guessed peer URLs after a round. The machine may have got an address, a route or DNS, and the
// round may have shown a cluster. A holder keeps the URLs that its record has.
func (f *Formation) guessAgain(ctx context.Context, wg *sync.WaitGroup) error {
	guesser := f.Guesser
	if guesser == nil || len(guesser.Peer.Guessed) == 0 || f.founder.state.Record != nil {
		return nil
	}
	leader, silent := f.founder.clusterURLs()
	return f.do(ctx, wg, func(ctx context.Context) func() error {
		guesser.Refresh(ctx)
		ip := guesser.GuessFor(leader, silent)
		return func() error {
			f.adopt(ip)
			return nil
		}
	})
}

// guessFirst corrects guessed peer URLs before the first round, which may put them into a record. They were guessed
// before the certificates were read.
func (f *Formation) guessFirst() {
	if f.Guesser != nil && len(f.Guesser.Peer.Guessed) > 0 {
		f.adopt(f.Guesser.Guess())
	}
}

// adopt makes ip the host of the guessed peer URLs, unless this member holds a record.
func (f *Formation) adopt(ip netip.Addr) {
	urls, err := member.ParsePeerURLs(f.Guesser.Peer.At(ip))
	if err != nil || !ip.IsValid() || f.founder.state.Record != nil || slices.Equal(urls, f.founder.PeerURLs) {
		return
	}
	f.Logger.Info("advertising another address of this machine; to choose one, set --initial-advertise-peer-urls",
		zap.Strings("peer-urls", urls))
	f.founder.PeerURLs = urls
}

// clusterURLs returns peer URLs in the cluster that this member should join: those of its leader, and those of the
// members that have not answered in the last round.
func (f *founder) clusterURLs() (leader, silent []string) {
	c := f.join()
	if c == nil {
		return nil, nil
	}
	var all []string
	running := slices.Clone(c.Leader)
	for _, s := range f.sights {
		if s.answer.Cluster == c.ID {
			all = append(all, s.answer.Served...)
			running = append(running, s.answer.Member.PeerURLs...)
		}
	}
	return c.Leader, slices.DeleteFunc(all, func(url string) bool { return slices.Contains(running, url) })
}
