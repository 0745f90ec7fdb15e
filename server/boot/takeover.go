package boot

import (
	"context"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/recovery/takeover"
)

// takeOverEtcd turns a data directory of etcd into one of coordd. Meanwhile it answers other members on the peer
// listeners.
func takeOverEtcd(ctx context.Context, cfg Config) error {
	network := &peer.Takeover{Dialing: cfg.Dialing}
	for _, ln := range cfg.Listeners {
		network.Listeners = append(network.Listeners, ln.Turn())
	}
	var others []string
	listed, _ := member.ParseInitialCluster(cfg.InitialCluster, cfg.ClusterToken) // a takeover needs no list, so an invalid one is no error
	for _, other := range listed {
		if other.Name != cfg.Name {
			others = append(others, other.PeerURLs...)
		}
	}
	return takeover.Run(ctx, takeover.Config{
		Dir:     cfg.Dir,
		WAL:     cfg.WAL,
		Version: cfg.Release,
		Others:  others,
		Without: cfg.TakeoverWithout,
		Alone:   cfg.ForceNewCluster,
		Network: network,
		OnWait:  cfg.OnWait,
		Logger:  cfg.Logger,
	})
}
