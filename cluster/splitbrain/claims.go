package splitbrain

import (
	"slices"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/lineage"
)

// This file decides whether another cluster conflicts with ours. Addresses and names are reused, so a former address or
// a name alone makes no conflict.

// claimsOurPlace reports whether a member of another side claims our place.
func (f facts) claimsOurPlace(a answer, id sideID) bool {
	c := a.Info
	if c.Blank && !succeeds(c, f.self) || lineage.Beside(lineage.Of(f.self), lineage.Of(c)) {
		return false
	}
	return id.Fork != 0 || intrudes(f.self, c, id) || a.Joined && succeeds(c, f.self) || f.listedBy(a) || f.displacedBy(a) || f.sharesPast(a)
}

// related reports whether two clusters have the same id, a descent, or a common predecessor.
func related(a, b *peerInfo) bool {
	return a.ClusterId == b.ClusterId || succeeds(a, b) || succeeds(b, a) || samePredecessor(a, b)
}

// listedBy reports whether the other cluster lists the address of this member, and ours may have begun in its place.
// An unrelated cluster may list that address by mistake, or for a member that it has lost.
func (f facts) listedBy(a answer) bool {
	c := a.Info
	if !claims(c, f.self) {
		return false
	}
	listed := slices.DeleteFunc(slices.Clone(f.self.Members), func(m *rpcpb.Member) bool {
		return m.GetID() != f.self.MemberId && !lists(c.Members, m)
	})
	servesWithoutUs := hasLeader(a) && 2*len(listed) < len(f.self.Members)
	return a.Known || related(f.self, c) || len(f.self.Members) == 1 || f.fresh && f.self.Unused && !servesWithoutUs
}

// displacedBy reports whether a related cluster answers at the present address of one of our members. A peer info shows
// only the last predecessor, so a restored cluster that has both the address and the name of that member counts as
// related.
func (f facts) displacedBy(a answer) bool {
	c := a.Info
	if related(f.self, c) {
		return slices.ContainsFunc(f.self.Members, func(m *rpcpb.Member) bool { return occupies(m, a) })
	}
	return isSuccessor(c) && doubledBy(f.self.Members, a) != nil
}

// sharesPast reports whether an address of our predecessor leads to that predecessor, or to another cluster that has
// begun in its place. Neither counts if the predecessor has given up our addresses: ours is a copy on a retired machine
// then, or the other one is.
func (f facts) sharesPast(a answer) bool {
	var place []*rpcpb.Member // the members of the predecessor, as the other cluster knows them
	switch c := a.Info; {
	case succeeds(f.self, c):
		place = c.Members
	case a.Sibling, samePredecessor(f.self, c):
		place = c.Predecessor.GetMembers()
	default:
		return false
	}
	former := f.self.Predecessor.GetMembers()
	listsUs := slices.ContainsFunc(f.self.Members, func(m *rpcpb.Member) bool { return lists(place, m) })
	unchanged := !slices.ContainsFunc(former, func(m *rpcpb.Member) bool { return !lists(place, m) })
	return (listsUs || unchanged) && slices.ContainsFunc(former, func(m *rpcpb.Member) bool { return occupies(m, a) })
}

// lists reports whether one of the members has an address of m.
func lists(members []*rpcpb.Member, m *rpcpb.Member) bool {
	return slices.ContainsFunc(members, func(o *rpcpb.Member) bool { return overlap(o.GetPeerURLs(), m.GetPeerURLs()) })
}
