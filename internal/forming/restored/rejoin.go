package restored

import (
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
)

// Rejoin binds a member without data to one running cluster. The member neither bootstraps nor restores.
//
// It is stored as a [Seed] without a name. Releases 0.6 and 0.7 refuse to start with such a seed. They would ignore a
// new file, and could then bootstrap an empty cluster.
type Rejoin struct {
	Cluster uint64 `json:"cluster"`
	Origin  uint64 `json:"origin"`
	// PeerURLs are those of the cluster's members, and Self those of this one.
	PeerURLs []string `json:"peerURLs"`
	Self     []string `json:"self"`
	Replica  bool     `json:"replica,omitempty"`
	// Added is set if the command has added the member. Otherwise the member asks to be added, as with --join.
	Added bool `json:"added,omitempty"`
	// SourceURLs is set if the cluster is a copy. It has the addresses of the source, which the member does not ask.
	SourceURLs []string `json:"sourceURLs,omitempty"`
	// Replaced is the directory with the member's old files, or empty.
	Replaced string `json:"replaced,omitempty"`
}

// JoinedVoters returns the number of voters that the cluster in a peer info has had. Removed members count, so that a
// rebuild does not become unfinished again when its cluster shrinks.
func JoinedVoters(peerInfo *peerpb.InfoResponse) uint32 {
	n := uint32(len(peerInfo.Removed))
	for _, m := range peerInfo.Members {
		if !m.IsLearner {
			n++
		}
	}
	return n
}

// Awaits reports whether the cluster in a peer info has an unfinished rebuild, and its predecessor had a voter with these
// peer URLs. Such a cluster admits that voter even without --join. An operator could add only one member at a time,
// and would have to start it before the next.
//
// An address is not awaited while a member that has started has it, so nobody takes the place of that member.
//
// The wait needs no time limit, because it grants nothing new: in any cluster, a peer at the address of a stopped voter
// can replace that voter, as after damage. The command member remove --missing ends the wait.
func Awaits(peerInfo *peerpb.InfoResponse, urls []string) bool {
	for _, m := range peerInfo.Members {
		if m.Name != "" && slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(urls, url) }) {
			return false
		}
	}
	rebuild := peerInfo.GetPredecessor().GetRebuild()
	return JoinedVoters(peerInfo) < rebuild.GetExpectedVoters() &&
		slices.ContainsFunc(rebuild.Voters, func(v *coorddpb.FormerVoter) bool { return slices.Equal(v.GetPeerUrls(), urls) })
}

// invitationTime is the time after a rebuild for which its members invite the missing voters. Later, their addresses
// may belong to another cluster, whose empty members must not join this one.
const invitationTime = 7 * 24 * time.Hour

// Invited returns the peer URLs of the missing voters that a member of a rebuilt cluster invites. self has the peer
// URLs of that member. rebuild is nil for other clusters.
//
// Only a member at the address of a former voter invites. Staging runs at other addresses, but lists the voters of
// production as missing if it was rebuilt from their directory without --as-copy.
func Invited(rebuild *coorddpb.Rebuild, self []string, now time.Time) (urls []string) {
	isSelf := func(v *coorddpb.FormerVoter) bool {
		return slices.ContainsFunc(v.GetPeerUrls(), func(url string) bool { return slices.Contains(self, url) })
	}
	if !slices.ContainsFunc(rebuild.GetVoters(), isSelf) || now.Sub(time.UnixMilli(rebuild.UnixMs)) > invitationTime {
		return nil
	}
	for _, v := range rebuild.Missing {
		urls = append(urls, v.GetPeerUrls()...)
	}
	return urls
}
