package rebuild

// This file finds the members that are to rejoin a rebuilt cluster.

import (
	"slices"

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

// unjoined names the voters that the member's present cluster still awaits after an earlier rebuild, and that are not
// among former. The new cluster does not await them, because no record tells production's voters from those that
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
