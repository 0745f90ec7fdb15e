package membership

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
)

// Returning finds out whether another cluster has taken the place of the cluster of a member with
// data. This happens if one member runs alone, and then two new members that list it in their
// configuration create a cluster while it is down. Clients that know all three would use both
// clusters.
//
// A [Joining] prevents this while the old member runs, because then the new ones do not start. If
// the old one is down, it must not return. It learns of the other cluster in two ways:
//
//   - Before its Raft runs, it asks the members that its configuration lists and its cluster does
//     not have. See Check.
//   - Soon after its start, members of the other cluster call it. See Claimed. This counts only if they
//     have certificates, or if Check then confirms it.
//
// No member stops because of a cluster that appears later. So members with a wrong configuration
// cannot stop a running cluster. They cannot stop a member of a larger cluster at its start, either,
// unless the configuration of that member lists them.
//
// Deprecated: A server.Node makes this decision itself, with more evidence.
type Returning struct {
	Name       string
	ClusterID  uint64
	DataDir    string
	URLs       []string         // peer URLs of this member, old and new ones
	Members    []*member.Member // all members of the cluster
	Configured []member.Member  // the members that the configuration lists
	// Info asks the member at a peer URL for its status and the members that it knows.
	Info   func(ctx context.Context, url string) (*peerpb.InfoResponse, error)
	Logger *zap.Logger
}

// Check returns an error if a configured member belongs to another cluster that counts this member
// among its own. It ignores members without data, because a [Joining] stops them. Members that do
// not answer until ctx ends are ignored, too.
func (r *Returning) Check(ctx context.Context) error {
	var mu sync.Mutex // guards found
	var found error
	var wg sync.WaitGroup
	for _, url := range r.strangers() {
		wg.Go(func() {
			info, err := r.Info(ctx, url)
			if err != nil || info.Blank || info.ClusterId == r.ClusterID || !r.listed(info.Members) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			found = fmt.Errorf("member %s has data of cluster %v of %s, but the member at %s, which its configuration lists, belongs to cluster %v of %s; %s",
				r.Name, member.ID(r.ClusterID), urlsOf(r.Members), url, member.ID(info.ClusterId), urlsOf(fromWire(info.Members)), r.nextStep())
		})
	}
	wg.Wait()
	return found
}

// WarnIfAlone logs a warning if this member is alone in its cluster although its configuration lists others.
func (r *Returning) WarnIfAlone() {
	if others := r.others(); len(r.Members) == 1 && len(others) > 0 {
		r.Logger.Warn("this member runs alone: its data directory contains a cluster without the other members that the configuration lists; "+
			"to create a cluster with them, move the data directory away",
			zap.String("data-dir", r.DataDir), zap.Strings("others", others))
	}
}

// Claimed returns the error with which this member stops if it is alone in its cluster and the
// member from of another cluster with a leader calls it.
func (r *Returning) Claimed(from, cluster uint64) error {
	return fmt.Errorf("member %s is alone in cluster %v, but member %v of cluster %v calls it as a member of that cluster, which has a leader; %s; "+
		"to keep both clusters, choose another address in Config.ListenPeerURLs (--listen-peer-urls)",
		r.Name, member.ID(r.ClusterID), member.ID(from), member.ID(cluster), r.nextStep())
}

func (r *Returning) nextStep() string {
	return fmt.Sprintf("its data is unchanged; to use it, stop the members of the other cluster; to use the other cluster, move %s away, "+
		"and start this member with the Config.InitialCluster (--initial-cluster) of the others", r.DataDir)
}

// others returns the names of the other members that the configuration lists.
func (r *Returning) others() (names []string) {
	for _, c := range r.Configured {
		if c.Name != r.Name {
			names = append(names, c.Name)
		}
	}
	return names
}

// strangers returns the peer URLs of configured members that the cluster does not have.
func (r *Returning) strangers() (urls []string) {
	for _, c := range r.Configured {
		for _, url := range c.PeerURLs {
			if !slices.ContainsFunc(r.Members, func(m *member.Member) bool { return slices.Contains(m.PeerURLs, url) }) {
				urls = append(urls, url)
			}
		}
	}
	return urls
}

// listed reports whether a peer URL of this member is one of the given members'.
func (r *Returning) listed(members []*rpcpb.Member) bool {
	return slices.ContainsFunc(members, func(m *rpcpb.Member) bool {
		return slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(r.URLs, url) })
	})
}
