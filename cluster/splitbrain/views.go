package splitbrain

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/lineage"
)

// peerInfo is what a member answers about itself.
type peerInfo = peerpb.InfoResponse

// answer is the result of a question to an address.
type answer struct {
	URL       string    `json:"url"`
	Known     bool      `json:"known,omitempty"`     // the address is in our settings or data
	Joined    bool      `json:"joined,omitempty"`    // --join leads to the address
	Noted     bool      `json:"noted,omitempty"`     // the archive at URL has answered for a successor, with only its origin
	Verified  bool      `json:"verified,omitempty"`  // a caller with a verified certificate has given the address
	Accepted  bool      `json:"accepted,omitempty"`  // a caller with the ids of our cluster has given the address
	Confirmed bool      `json:"confirmed,omitempty"` // a leader has confirmed Info with its quorum
	Info      *peerInfo `json:"card"`                // nil without an answer
	Watched   bool      `json:"-"`                   // the address is only that of a duplicate, so the answer counts for no decision
	Sibling   bool      `json:"-"`                   // its cluster has our predecessor, which withLineage has replaced in Info
	Err       error     `json:"-"`                   // why there is no Info
}

// sideID identifies a side, see peerpb.Side.
type sideID struct {
	Cluster uint64 `json:"cluster"`
	Origin  uint64 `json:"origin"`
	Fork    uint64 `json:"fork,omitempty"`
}

// clusterView is the answers of the members of one side.
type clusterView []answer

// conflictingCluster is a side that claims our place. It has at least one answer.
type conflictingCluster struct {
	id sideID
	clusterView
}

func (s clusterView) has(f func(answer) bool) bool { return slices.ContainsFunc(s, f) }

func takesPart(a answer) bool { return !a.Info.Aside }
func served(a answer) bool    { return a.Info.Served }
func hasLeader(a answer) bool { return a.Info.Leader != 0 && !a.Info.Aside }
func confirmed(a answer) bool { return a.Confirmed }
func used(a answer) bool      { return !a.Info.Unused }

// raisedRevision is below the revision at which a successor continues, and above all that a cluster reaches by writes.
const raisedRevision = 1 << 40

// isSuccessor reports whether a cluster may have begun with the data of another. Release 0.2 has stored no
// predecessor, and the record can be lost, but the raised revision remains.
func isSuccessor(c *peerInfo) bool {
	return c.Predecessor != nil || c.Revision >= raisedRevision
}

func ofSuccessor(a answer) bool { return isSuccessor(a.Info) }

// representative returns the answer that describes the side best: a confirmed one, or else the most advanced one.
func (s clusterView) representative() answer {
	best := s[0]
	for _, a := range s[1:] {
		ahead := cmp.Or(
			cmp.Compare(a.Info.Changes, best.Info.Changes),
			cmp.Compare(a.Info.AppliedIndex, best.Info.AppliedIndex),
			cmp.Compare(best.URL, a.URL),
		)
		if a.Confirmed && !best.Confirmed || a.Confirmed == best.Confirmed && ahead > 0 {
			best = a
		}
	}
	return best
}

// quorum reports whether f holds for a majority of the side's voters.
func (s clusterView) quorum(f func(answer) bool) bool {
	all := voters(s.representative().Info)
	return 2*s.count(all, func(m *rpcpb.Member, a answer) bool { return a.Info.MemberId == m.GetID() && f(a) }) > len(all)
}

// works reports whether the side has a leader, or has served and can elect the next one.
func (s clusterView) works() bool { return s.has(hasLeader) || s.quorum(served) }

// count returns the number of members for which f holds with some answer.
func (s clusterView) count(members []*rpcpb.Member, f func(*rpcpb.Member, answer) bool) (n int) {
	for _, m := range members {
		if s.has(func(a answer) bool { return f(m, a) }) {
			n++
		}
	}
	return n
}

// occupies reports whether the answer comes from the address of m.
func occupies(m *rpcpb.Member, a answer) bool {
	return slices.Contains(m.GetPeerURLs(), a.URL) || overlap(m.GetPeerURLs(), a.Info.PeerUrls)
}

func voters(c *peerInfo) []*rpcpb.Member {
	return slices.DeleteFunc(slices.Clone(c.Members), (*rpcpb.Member).GetIsLearner)
}

// find returns the member with this id, or nil.
func find(members []*rpcpb.Member, id uint64) *rpcpb.Member {
	if i := slices.IndexFunc(members, func(m *rpcpb.Member) bool { return m.GetID() == id }); i >= 0 {
		return members[i]
	}
	return nil
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(url string) bool { return slices.Contains(b, url) })
}

// The rules ask package lineage for single facts, because they also judge members that have no origin yet. Several
// facts can hold for those.

// sameIdentity reports whether two members have the same cluster id and origin. Without an origin, the id decides.
func sameIdentity(a, b *peerInfo) bool { return lineage.Of(a).MayBe(lineage.Of(b)) }

// sameOrigin reports whether two members have the same cluster id, and the same origin or none.
func sameOrigin(a, b *peerInfo) bool { return lineage.Relate(lineage.Of(a), lineage.Of(b)).OneOrigin() }

// succeeds reports whether the cluster of a has begun with the data of the cluster of b.
func succeeds(a, b *peerInfo) bool { return lineage.Of(a).Succeeds(lineage.Of(b)) }

// samePredecessor reports whether the clusters of a and b have both begun with the data of a third one.
func samePredecessor(a, b *peerInfo) bool { return lineage.Of(a).SharesPredecessor(lineage.Of(b)) }

// claims reports whether the settings or data of a list the address of b.
func claims(a, b *peerInfo) bool {
	return overlap(a.Configured, b.PeerUrls) || lists(a.Members, &rpcpb.Member{PeerURLs: b.PeerUrls})
}

// sideOf returns the side of another member, and whether that is our own.
func (f facts) sideOf(c *peerInfo) (id sideID, sameSide bool) {
	id = sideID{Cluster: c.ClusterId, Origin: c.Origin}
	// A sole initial member without a log has admitted nobody, so a member with its ids comes from an earlier
	// bootstrap.
	if !sameIdentity(f.self, c) || f.fresh && len(f.self.Members) == 1 {
		return id, false
	}
	id.Fork = forkOf(f.self, c)
	return id, id.Fork == 0
}

// evidence reports whether an answer can be trusted.
func (f facts) evidence(a answer) bool {
	if sameIdentity(f.self, a.Info) {
		return a.Known || a.Verified || a.Accepted || sameOrigin(f.self, a.Info)
	}
	return a.Known || a.Verified || intrudes(f.self, a.Info, sideID{})
}

// counts reports whether an answer comes from another process that speaks for its side.
func (f facts) counts(a answer) bool {
	return a.Info != nil && a.Info.Process != f.self.Process && !a.Info.Copy && !a.Watched
}

// sides sorts the answers. own begins with this member.
func (f facts) sides() (own clusterView, conflicts []conflictingCluster) {
	own = clusterView{{Known: true, Info: f.self}}
	var forked []uint64
	for _, a := range f.answers {
		if !f.counts(a) {
			continue
		}
		id, sameSide := f.sideOf(a.Info)
		if id.Fork != 0 {
			forked = append(forked, a.Info.MemberId)
		}
		switch i := slices.IndexFunc(conflicts, func(r conflictingCluster) bool { return r.id == id }); {
		case sameSide:
			if f.evidence(a) || f.fresh {
				own = append(own, a)
			}
		case !f.claimsOurPlace(a, id):
		case i < 0:
			conflicts = append(conflicts, conflictingCluster{id, clusterView{a}})
		default:
			conflicts[i].clusterView = append(conflicts[i].clusterView, a)
		}
	}
	// A member that lags agrees with both sides of a fork. It belongs to that of its leader.
	return slices.DeleteFunc(own, func(a answer) bool {
		return a.Info != f.self && slices.Contains(forked, a.Info.Leader)
	}), conflicts
}
