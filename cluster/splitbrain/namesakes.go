package splitbrain

import (
	"slices"

	"github.com/coordd/coordd/api/rpcpb"
)

// This file finds namesakes. Nobody can tell a cluster that was built to replace ours from a neighbour on a reused
// machine. So a namesake does not conflict: it raises the alarm, and changes no verdict.

// namesakes returns the alarm for a namesake that serves beside our side. Without evidence, it returns only a notice.
func (f facts) namesakes(own clusterView) (d decision) {
	// A member that starts, or is cut off, may list addresses that its cluster has given up.
	if !f.self.Served || !own.works() {
		return d
	}
	for _, other := range f.bystanders() {
		for _, a := range other {
			var found problem
			if m := doubledBy(own.representative().Info.Members, a); m != nil && served(a) {
				found = f.namesakeAnswers(a, m)
			} else if m := doubledBy(other.representative().Info.Members, own[0]); m != nil && other.works() {
				found = f.namesakeCalls(a, m)
			}
			if f.evidence(a) {
				d.add(decision{namesake: found})
			} else {
				d.add(decision{notice: found})
			}
		}
	}
	return d
}

// bystanders returns the answers of other sides that do not claim our place.
func (f facts) bystanders() (all []clusterView) {
	for _, a := range f.answers {
		if !f.counts(a) {
			continue
		}
		if id, sameSide := f.sideOf(a.Info); sameSide || f.claimsOurPlace(a, id) {
			continue
		}
		if i := slices.IndexFunc(all, func(s clusterView) bool { return sameIdentity(s[0].Info, a.Info) }); i >= 0 {
			all[i] = append(all[i], a)
		} else {
			all = append(all, clusterView{a})
		}
	}
	return all
}

// doubledBy returns the member that has both the address and the name of the one that has answered, or nil.
func doubledBy(members []*rpcpb.Member, a answer) *rpcpb.Member {
	name := nameOf(find(a.Info.Members, a.Info.MemberId))
	for _, m := range members {
		if name != "" && nameOf(m) == name && occupies(m, a) {
			return m
		}
	}
	return nil
}
