package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/internal/takeover"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
)

// takeOver turns a data directory of etcd into one of coordd. Meanwhile it answers other members on the peer
// listeners.
func takeOver(ctx context.Context, cfg Config, m *metrics) error {
	network := &peer.Takeover{Dialing: cfg.dialing()}
	for _, ln := range cfg.network.relays {
		network.Listeners = append(network.Listeners, ln.Turn())
	}
	var others []string
	listed, _ := member.ParseInitialCluster(cfg.InitialCluster, cfg.ClusterToken) // see placeLoops
	for _, other := range listed {
		if other.Name != cfg.Name {
			others = append(others, other.PeerURLs...)
		}
	}
	return takeover.Run(ctx, takeover.Config{
		Dir: cfg.dir(), WAL: cfg.walOptions(m), Version: cfg.release().Release(), Others: others,
		Without: cfg.TakeoverWithout, Alone: cfg.ForceNewCluster, Network: network, OnWait: cfg.OnWait, Logger: cfg.Logger,
	})
}

// noteEtcd records the answer of a member, and returns its error for package standing. A member of etcd is silent while
// coordd replaces it, and still has its data then.
func (p *place) noteEtcd(id uint64, c *peerpb.InfoResponse, err error) error {
	switch {
	case id == 0:
	case errors.Is(err, peer.ErrEtcd) || len(c.GetTakeover()) > 0:
		p.ofEtcd.Store(id, true)
	case err == nil:
		p.ofEtcd.Delete(id)
	}
	if _, found := p.ofEtcd.Load(id); found && err != nil {
		return fmt.Errorf("%w: %w", standing.ErrEtcd, err)
	}
	return err
}
