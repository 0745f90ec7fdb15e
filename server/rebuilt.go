package server

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/restored"
)

// describeRebuild returns how the command rebuild has created this cluster, and which voters it still lacks. It returns
// nil for other clusters.
func (n *Node) describeRebuild() *coorddpb.Rebuild {
	peerInfo := n.admitter.Detector.Info()
	if peerInfo.GetPredecessor().GetRebuild() == nil {
		return nil
	}
	r := proto.CloneOf(peerInfo.Predecessor.Rebuild)
	voters := slices.DeleteFunc(slices.Clone(peerInfo.Members), (*rpcpb.Member).GetIsLearner)
	r.Unfinished = restored.Unfinished(peerInfo, r)
	for _, old := range r.Voters {
		joined := slices.ContainsFunc(voters, func(m *rpcpb.Member) bool {
			// All members may have the default name.
			return m.Name == old.GetName() && m.Name != "default" ||
				slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(old.GetPeerUrls(), url) })
		})
		if r.Unfinished && !joined {
			r.Missing = append(r.Missing, old)
		}
	}
	return r
}
