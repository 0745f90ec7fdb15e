package splitbrain

import (
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/advice"
	"github.com/coordd/coordd/internal/forming/lineage"
)

// This file chooses the kind of a conflict, and with it the advice. Nothing here changes a verdict.

// relation is what another side is to ours.
type relation int

const (
	separate relation = iota // neither has begun with data of the other, as far as the peer infos show
	fork
	givenUp // the rebuild of our cluster was meant to replace it
	successor
	predecessor
)

func (f facts) relationOf(a answer, id sideID) relation {
	switch {
	case id.Fork != 0:
		return fork
	case lineage.Of(f.self).GaveUp(lineage.Of(a.Info)):
		return givenUp
	case succeeds(a.Info, f.self):
		return successor
	case succeeds(f.self, a.Info):
		return predecessor
	}
	return separate
}

// quarantineKind returns the kind of a quarantine for the side that has given an answer.
func (f facts) quarantineKind(a answer, id sideID) advice.Kind {
	switch r := f.relationOf(a, id); {
	case f.self.Unused:
		return advice.QuarantinedEmpty
	case r == givenUp:
		return advice.QuarantinedForGivenUp
	case r == successor:
		return advice.QuarantinedForSuccessor
	case r == predecessor:
		return advice.QuarantinedForPredecessor
	case r == fork:
		return advice.Quarantined
	case f.otherBeganEmpty(a):
		return advice.QuarantinedForEmpty
	case isSuccessor(a.Info) && isSuccessor(f.self):
		return advice.Quarantined
	}
	return advice.QuarantinedForSeparate
}

// otherBeganEmpty reports whether a separate cluster began empty in the place of ours. Once this member was quarantined
// for that, no number of later writes to that cluster changes the result.
func (f facts) otherBeganEmpty(a answer) bool {
	known := f.conflict != nil && f.conflictKind == advice.QuarantinedForEmpty && sameIdentity(f.conflict.Info, a.Info)
	return known || BeganEmpty(a.Info, f.self)
}

// BeganEmpty reports whether, of two separate clusters, young began empty in the place of old. It only chooses
// the words and the advice of logs, doctor, rebuild and rejoin.
//
// Each cluster that is no successor has begun empty once, and the advice to keep the wrong one would lose the real
// data. So young must have no writes, lack a member of old, or be smaller, and nothing may point the other way.
// A time alone is not enough: the clock may be wrong, or an old disk may have returned long after a new beginning.
func BeganEmpty(young, old *peerpb.InfoResponse) bool {
	switch {
	case isSuccessor(young) || old.Unused:
		return false
	case young.Unused:
		return true
	case !young.Served: // its revision and its members may be behind those of its cluster
		return false
	}
	fewerWrites := young.Revision < old.Revision && committed(young) < committed(old)
	// The revision and the index of a rebuilt cluster do not count its writes.
	laterAndSmaller := seemsYounger(young, old) && young.Contents.GetKeys() < old.Contents.GetKeys()
	// A snapshot does not show that its cluster was rebuilt, which has raised its revision above that of its ancestors.
	lastWriteMs := young.Contents.GetLastWriteMs()
	endedBefore := lastWriteMs != 0 && lastWriteMs < old.Contents.GetFirstWriteMs()
	oldMayBeYounger := endedBefore || seemsYounger(old, young) || beganWithout(old, young) || intrudes(old, young, sideID{})
	return (fewerWrites || laterAndSmaller || beganWithout(young, old)) && !oldMayBeYounger
}

// beganWithout reports whether the cluster of a runs at addresses at which voters of b have run, and lists another of
// these for a voter that has never started. That happens if wiped members bootstrap a cluster without the one that has
// kept its disk.
func beganWithout(a, b *peerInfo) bool {
	neverRan := func(m *rpcpb.Member) bool { return m.GetName() == "" }
	ofB := voters(b)
	for _, former := range b.Predecessor.GetRebuild().GetVoters() { // a rebuild begins with only one of them
		ofB = append(ofB, &rpcpb.Member{Name: former.GetName(), PeerURLs: former.GetPeerUrls()})
	}
	ranInB := slices.DeleteFunc(ofB, neverRan)
	shared := slices.DeleteFunc(voters(a), func(m *rpcpb.Member) bool { return !lists(ranInB, m) })
	return slices.ContainsFunc(shared, neverRan) && len(slices.DeleteFunc(shared, neverRan)) > 0
}

// seemsYounger reports whether the times of their first writes show that the cluster of a began empty after that of b.
func seemsYounger(a, b *peerInfo) bool {
	return !isSuccessor(a) && lineage.ProfileOf(a).BeganEmptyAfter(lineage.ProfileOf(b))
}

// mayDisplace reports whether an answer comes from a quarantined member in whose place our cluster may have begun
// empty. Our cluster is then the one that clients and doctor reach, so it must say where the real data may be.
func (f facts) mayDisplace(a answer, id sideID) bool {
	c := a.Info
	holdsData := c.Aside && !c.Unused && f.evidence(a) && f.relationOf(a, id) == separate
	return holdsData && !isSuccessor(f.self) && !intrudes(c, f.self, id)
}

// stranded returns a warning if our cluster may have begun empty in the place of most voters of a member with data and
// without a leader. Our settings lack the address of a read replica, so its answer is no evidence, and decides nothing.
// A neighbour that has left us one of its machines, or only addresses, causes no warning.
func (f facts) stranded() decision {
	if !f.self.Served || isSuccessor(f.self) {
		return decision{}
	}
	kept := func(theirs *rpcpb.Member) bool {
		return !slices.ContainsFunc(voters(f.self), func(ours *rpcpb.Member) bool {
			return ours.GetName() != "" && ours.GetName() == theirs.GetName() && overlap(ours.PeerURLs, theirs.PeerURLs)
		})
	}
	for _, a := range f.answers {
		if !f.counts(a) || !used(a) || hasLeader(a) {
			continue
		}
		id, sameSide := f.sideOf(a.Info)
		replaced := slices.DeleteFunc(voters(a.Info), kept)
		if !sameSide && f.relationOf(a, id) == separate && 2*len(replaced) > len(voters(a.Info)) {
			return f.pointTo(advice.ContestedByStranded, a, id)
		}
	}
	return decision{}
}
