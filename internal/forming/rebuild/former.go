package rebuild

// This file finds the members that are to rejoin a rebuilt cluster.

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/member"
)

// formerMembers returns the members that are to rejoin. A backup may come from a cluster on other machines, which
// must stay where they are.
func (r *rebuilding) formerMembers(state *Source) []*member.Member {
	if r.copies {
		return r.replacedByCopy(state)
	}
	known := slices.Clone(r.PeerURLs)
	for _, to := range r.Addresses {
		known = append(known, to.URL)
	}
	members := r.membersOf(state)
	here := slices.ContainsFunc(members, func(m *member.Member) bool { return overlap(m.PeerURLs, known) })
	if here || state.Kind == Directory {
		return members
	}
	if r.own.id == 0 {
		// Restored data that have never started still list the members of their backup.
		return nil
	}
	return r.own.members
}

// formerSize returns the number of voters that the old cluster has had, or was to have after its own rebuild.
//
// The new cluster stops admitting its former voters at this number; see [restored.Awaits]. If the voters that had not
// joined did not count, one of them could use up the place of a member that rejoin has already prepared.
func (r *rebuilding) formerSize(chosen, state *Source) int {
	size := cmp.Or(len(votersOf(r.formerMembers(state))), len(votersOf(r.membersOf(state))))
	// Only a directory has the record of a rebuild.
	dir := chosen
	if chosen.Kind != Directory && sameCluster(r.own, chosen) {
		dir = r.own
	}
	if earlier := dir.record.Predecessor.GetRebuild(); restored.Unfinished(dir.asPeerInfo(), earlier) {
		return max(size, int(earlier.ExpectedVoters))
	}
	return size
}

// unjoined names the voters that the member's present cluster still awaits after an earlier rebuild, and that are not
// among former. The new cluster does not know them, because no record tells production's voters from those that
// staging has only copied. So the operator must decide.
func (r *rebuilding) unjoined(former []*member.Member) (labels []string) {
	peerInfo := r.own.asPeerInfo()
	for _, voter := range peerInfo.GetPredecessor().GetRebuild().GetVoters() {
		listed := slices.ContainsFunc(former, func(m *member.Member) bool { return overlap(m.PeerURLs, voter.PeerUrls) })
		if !listed && !overlap(r.PeerURLs, voter.PeerUrls) && restored.Awaits(peerInfo, voter.PeerUrls) {
			labels = append(labels, labelOf(&member.Member{Name: voter.Name, PeerURLs: voter.PeerUrls}))
		}
	}
	return labels
}

// asPeerInfo returns what a member with the data of s would say about its members and its predecessor.
func (s *Source) asPeerInfo() *peerpb.InfoResponse {
	info := &peerpb.InfoResponse{Predecessor: s.record.Predecessor}
	for _, m := range s.members {
		info.Members = append(info.Members, &rpcpb.Member{
			ID:        uint64(m.ID),
			Name:      m.Name,
			PeerURLs:  m.PeerURLs,
			IsLearner: m.IsLearner,
		})
	}
	for _, id := range s.removed {
		info.Removed = append(info.Removed, uint64(id))
	}
	return info
}
