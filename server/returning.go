package server

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server/membership"
)

// yieldTime is the time after the start in which a member that is alone in its cluster stops if
// another cluster counts it as a member. The other members need up to a few seconds to connect.
const yieldTime = 30 * time.Second

// returning returns the part that finds out whether another cluster has taken the place of this
// member's cluster.
func (n *Node) returning() *membership.Returning {
	members := n.data.Members()
	// The configuration is not needed to restart a member, so an invalid list is no error.
	configured, _ := member.ParseInitialCluster(n.cfg.InitialCluster, n.cfg.ClusterToken)
	return &membership.Returning{
		Name: n.cfg.Name, ClusterID: n.clusterID, DataDir: n.cfg.DataDir,
		URLs: n.peerURLs(), Members: members.Members(), Configured: configured, Logger: n.lg,
		Info: n.cfg.FetchInfo,
	}
}

// checkReturn returns an error if a configured member belongs to another cluster that counts this
// member among its own.
func (n *Node) checkReturn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.electionTimeout())
	defer cancel()
	return n.returning().Check(ctx)
}

// claim is a call of a member of another cluster that has a leader, see peer.Config.
type claim struct {
	from, cluster uint64
	verified      bool
}

// claimed is called by the peer layer.
func (n *Node) claimed(from, cluster uint64, verified bool) {
	select {
	case n.claims <- claim{from, cluster, verified}:
	default: // the callers repeat it
	}
}

// yield returns an error if this member is alone in its cluster and another cluster counts it as a
// member, soon after the start. Later, the other cluster cannot stop it.
//
// A caller without a certificate may be anybody, and must not stop this member. Its call is only a reason to
// ask the members that the configuration lists once more.
func (n *Node) yield(ctx context.Context) error {
	if len(n.data.Members().Members()) != 1 || len(n.cfg.PeerListeners) == 0 {
		return nil
	}
	end := time.NewTimer(yieldTime)
	defer end.Stop()
	warned := false
	for {
		select {
		case c := <-n.claims:
			err := n.returning().Claimed(c.from, c.cluster)
			if c.verified {
				return err
			}
			if !warned {
				warned = true
				n.lg.Warn("this member continues, because the caller has no certificate; if there are two clusters, clients may use both", zap.Error(err))
			}
			if err := n.checkReturn(ctx); err != nil {
				return err
			}
			select { // the next claim may follow at once
			case <-time.After(n.cfg.electionTimeout()):
			case <-ctx.Done():
			}
		case <-end.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}
