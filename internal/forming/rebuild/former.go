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
	known := r.knownURLs()
	members := r.membersOf(state)
	here := slices.ContainsFunc(members, func(m *member.Member) bool { return overlap(m.PeerURLs, known) })
	if here || state.Kind == Directory {
		return slices.Concat(members, r.awaitedBeside(members, state))
	}
	if r.own.id == 0 {
		// Restored data that have never started still list the members of their backup.
		return nil
	}
	return slices.Concat(r.own.members, r.awaitedBeside(r.own.members, r.own))
}

// knownURLs returns the peer URLs in the settings, including those of this member.
func (m *Machine) knownURLs() []string {
	known := slices.Clone(m.PeerURLs)
	for _, to := range m.Addresses {
		known = append(known, to.URL)
	}
	return known
}

// awaitedBeside returns the voters for which the cluster of state still waits after an earlier rebuild, unless they are
// among members. They have no ids.
//
// It returns none if neither that cluster nor the settings have a voter's address, as with staging. Its own member is
// a voter of the result, which would therefore invite the others, although they belong to production; see
// [restored.Invited]. A former read replica runs at no voter's address either, but its settings name the voters.
func (r *rebuilding) awaitedBeside(members []*member.Member, state *Source) (awaited []*member.Member) {
	i := slices.IndexFunc(r.sources, func(s *Source) bool { return sameCluster(s, state) && s.record.Predecessor != nil })
	if i < 0 {
		return nil
	}
	peerInfo := r.sources[i].asPeerInfo()
	self := &member.Member{Name: r.Name, PeerURLs: r.PeerURLs}
	var inPlace bool
	for _, voter := range peerInfo.Predecessor.GetRebuild().GetVoters() {
		hasAddress := func(m *member.Member) bool { return overlap(m.PeerURLs, voter.PeerUrls) }
		isVoter := func(m *member.Member) bool { return hasAddress(m) || m.Name == voter.Name && m.Name != defaultName }
		inPlace = inPlace || slices.ContainsFunc(members, hasAddress) || overlap(voter.PeerUrls, r.knownURLs())
		if !slices.ContainsFunc(members, isVoter) && !isVoter(self) && restored.Awaits(peerInfo, voter.PeerUrls) {
			awaited = append(awaited, &member.Member{Name: voter.Name, PeerURLs: voter.PeerUrls})
		}
	}
	if !inPlace {
		return nil
	}
	return awaited
}
