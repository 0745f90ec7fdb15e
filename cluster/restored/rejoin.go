package restored

import (
	"slices"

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

// EndID is the id of a member that never runs. A cluster that has removed it waits for no more voters.
const EndID = 0x66696e6973686564 // "finished"

// Ended reports whether the cluster in a peer info has removed [EndID].
func Ended(peerInfo *peerpb.InfoResponse) bool { return slices.Contains(peerInfo.Removed, EndID) }

// Unfinished reports whether the cluster in a peer info still waits for the voters of its rebuild, which may be nil.
// Before a finished cluster shrinks, it removes [EndID], so that it does not become unfinished again.
func Unfinished(peerInfo *peerpb.InfoResponse, rebuild *coorddpb.Rebuild) bool {
	var joined uint32
	for _, m := range peerInfo.Members {
		if !m.IsLearner {
			joined++
		}
	}
	if !rebuild.GetMarksEnd() {
		joined += uint32(len(peerInfo.Removed)) // release 0.9.0 has left no other sign of the end
	}
	return joined < rebuild.GetExpectedVoters() && !Ended(peerInfo)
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
	return Unfinished(peerInfo, rebuild) &&
		slices.ContainsFunc(rebuild.Voters, func(v *coorddpb.FormerVoter) bool { return slices.Equal(v.GetPeerUrls(), urls) })
}
