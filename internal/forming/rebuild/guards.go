package rebuild

// This file decides whether a rebuild may happen. It does no I/O.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coordd/coordd/member"
)

// facts is all that the decision about a rebuild depends on.
type facts struct {
	// sources begin with the member's directory. own is that, or its kept files if the new ones have never been used.
	sources []*Source
	own     *Source
	peers   []peer
	// successor is the origin of a cluster that has replaced that of own, according to the archive, or 0.
	successor uint64
	// awaited has the addresses of the cluster for which Rejoin has prepared the directory.
	awaited []string
	// repeated is set if the same explicit choice has created the member, which has run since.
	repeated bool

	// explicit is the source that the operator has chosen, or nil. pointInTime is set for a chosen state of the archive.
	explicit    *Source
	pointInTime bool
	force       bool
}

// decide returns the source of the rebuild. It may also return one together with a refusal.
func (f *facts) decide() (*Source, error) {
	chosen, err := f.explicit, error(nil)
	if chosen == nil {
		chosen, err = choose(f.sources)
	}
	if chosen == nil {
		return nil, cmp.Or(f.checkAlone(), f.withSurvivors(err))
	}
	return chosen, f.check(chosen)
}

// check returns the first refusal of a rebuild from a source.
func (f *facts) check(chosen *Source) error {
	if err := cmp.Or(f.checkAlone(), f.checkUsable(chosen)); err != nil || f.force {
		return err
	}
	if f.earlier(chosen) {
		return nil
	}
	return cmp.Or(f.checkMembership(chosen), f.checkQuorum(chosen), f.checkNewest(chosen))
}

// earlier reports whether the operator gives up later writes of the chosen cluster on purpose. A choice that only
// passes over an unreadable source, or over another cluster, says nothing about the data of other machines.
func (f *facts) earlier(chosen *Source) bool {
	if f.explicit == nil {
		return false
	}
	return f.pointInTime || chosen.Kind == Snapshot || slices.ContainsFunc(f.sources, func(s *Source) bool {
		return sameCluster(chosen, s) && (s.corrupt || s.Problem == "" && s.writesAfter(chosen.Index, chosen.Term))
	})
}

// undoes reports whether the rebuild returns from the member's cluster to another one.
func (f *facts) undoes(chosen *Source) bool {
	return f.explicit != nil && slices.ContainsFunc(f.sources, func(s *Source) bool {
		return !s.Empty && s.Kind != Snapshot && s.Origin != 0 && s.Origin != chosen.Origin
	})
}

// checkAlone refuses if the new cluster would be a second one.
func (f *facts) checkAlone() error {
	const rejoin = "run `coordd rejoin` on this machine"
	for _, p := range f.peers {
		related := slices.ContainsFunc(f.sources, p.belongsTo) || slices.ContainsFunc(f.sources, p.replaces)
		switch {
		case p.peerInfo == nil || p.peerInfo.Aside || !related && (!p.listed || f.force):
		case p.peerInfo.Predecessor != nil && !p.belongsTo(f.own) && (p.serves || p.replaces(f.own)):
			return refuse(guardRebuilt, "%v belongs to a cluster that was rebuilt or restored already: %s.\n"+
				"To replace that cluster instead, stop all its members first", p, rejoin)
		case p.serves:
			return refuse(guardServes, "the cluster of %v serves, so a rebuild would create a second one.\n"+
				"To replace its data, stop all its members, and repeat the command. To return to it with a lost or "+
				"damaged member, %s", p, rejoin)
		}
	}
	const otherwise = "Only if that cluster is lost or unwanted, and all its members are stopped, add --force"
	switch unclear := slices.IndexFunc(f.peers, func(p peer) bool { return p.peerInfo == nil }); {
	case f.force:
	case f.successor != 0:
		return refuse(guardRebuilt, "the archive shows that this cluster was rebuilt or restored already, as origin %016x: "+
			"start the member on which that was done, and %s.\n%s", f.successor, rejoin, otherwise)
	case len(f.awaited) > 0:
		return refuse(guardRebuilt, "`coordd rejoin` has prepared this member for the cluster at %s: "+
			"start that cluster, and then this member.\n%s", strings.Join(f.awaited, ", "), otherwise)
	case f.repeated:
		return refuse(guardRebuilt, "the same command has created this member, which has run since: just start it.\n"+
			"To rebuild again, and give up the writes since then, add --force")
	case unclear >= 0:
		return refuse(guardUnclear, "%v may run, but does not answer: %s.\n"+
			"Stop it, or give this command the member's settings with the secret or the certificates. "+
			"If you know that no member runs there, add --force", f.peers[unclear], f.peers[unclear].unclear)
	}
	return nil
}

// withSurvivors adds the running member with the most entries to a refusal.
func (f *facts) withSurvivors(refusal error) error {
	best, found := f.newestPeer(func(p peer) bool {
		return p.peerInfo.MemberId != uint64(f.own.id) && (p.belongsTo(f.own) || p.listed && f.own.Origin == 0)
	})
	if !found {
		return refusal
	}
	return fmt.Errorf("%w.\nOf the other members that run, %v has the newest data", refusal, best)
}

// newestPeer returns the member with the most committed entries among those with data that match.
func (f *facts) newestPeer(matches func(peer) bool) (best peer, found bool) {
	var most uint64
	for _, p := range f.peers {
		if index, _ := p.committed(); index > most && !p.peerInfo.Blank && matches(p) {
			best = p
			most = index
		}
	}
	return best, most > 0
}

// checkUsable refuses an explicit choice that cannot be carried out, or whose data are damaged.
func (f *facts) checkUsable(s *Source) error {
	switch {
	case s.Empty && (s.Index == 0 || !f.force):
		return refuse(guardNoData, "%v has no data, so the new cluster would be empty: choose another source", s)
	case s.wrong && !f.force:
		return refuse(guardCorrupt, "the alarm CORRUPT says that %v differs from the data of the other members: "+
			"choose another source. If you have checked that its values are right, add --force", s)
	case s.Problem == "":
	case s.Kind == Archive, s.members == nil, s.unopened:
		return refuse(guardUnusable, "cannot use %v: %s", s, s.Problem)
	case s.damage != nil && !f.force:
		return refuse(guardUnusable, "%v is damaged: %s.\nChoose another source. If there is none, add --force, "+
			"and check the values yourself: the new cluster takes them for correct", s, s.Problem)
	}
	return nil
}

// checkMembership refuses the directory of a removed member, and an undo from a minority.
func (f *facts) checkMembership(chosen *Source) error {
	if chosen.Kind != Directory || chosen.id == 0 || chosen.members == nil {
		return nil
	}
	if chosen.self() == nil {
		return refuse(guardRemoved, "the member in %s was removed from its cluster, so its data are old: "+
			"run the command on another machine. If none has data, add --force", chosen.Path)
	}
	if voters := votersOf(chosen.members); f.undoes(chosen) && !majority(f.seen(chosen), voters) {
		return refuse(guardMinority, "other members of the chosen cluster may have newer writes than %s: copy their kept "+
			"directories to this machine, and name those of at least %d of its %d voters with --from. "+
			"If they are lost, add --force", chosen.Path, len(voters)/2+1, len(voters))
	}
	return nil
}

// seen returns the directories of the chosen cluster whose last entry is known, by their members.
func (f *facts) seen(chosen *Source) map[member.ID]string {
	places := map[member.ID]string{}
	for _, s := range f.sources {
		if s.id != 0 && !s.openEnded && sameCluster(s, chosen) {
			places[s.id] = s.Path
		}
	}
	return places
}

// checkQuorum refuses if starting the old members would bring the cluster back with the chosen data.
//
// Until a change of the members is known to be committed, that takes a majority of the voters before and after it.
func (f *facts) checkQuorum(chosen *Source) error {
	available := map[member.ID]string{}
	var runs, complete bool
	for _, p := range f.peers {
		if index, _ := p.committed(); p.belongsTo(chosen) && !p.peerInfo.Aside && !p.peerInfo.Blank {
			available[member.ID(p.peerInfo.MemberId)] = p.String()
			complete = complete || index >= chosen.Index
			runs = true
		}
	}
	for _, s := range f.sources {
		if s.id != 0 && s.Problem == "" && !s.heldBack && sameCluster(s, chosen) {
			available[s.id] = "the member in " + s.Path
			complete = complete || s.covers(chosen)
		}
	}
	names := strings.Join(slices.Sorted(maps.Values(available)), ", ")
	switch {
	case !complete || f.undoes(chosen) || !majority(available, votersOf(f.membersOf(chosen))):
	case chosen.electors == nil || majority(available, votersOf(chosen.electors)):
		return refuse(guardQuorum, "the cluster can have a quorum again without a rebuild, and then loses nothing: start %s.\n"+
			"To go back to an earlier state, choose it with --at, --rev or --use. If these members cannot start, add --force", names)
	case runs:
		return refuse(guardQuorum, "the last change of the members may be unfinished, and only a running member can know: "+
			"of %s, stop those that run, and name their data directories with --from", names)
	}
	return nil
}

// membersOf returns the members of the chosen cluster. An archive shows them only after its replay.
func (f *facts) membersOf(chosen *Source) []*member.Member {
	for _, s := range f.sources {
		if chosen.members == nil && s.members != nil && sameCluster(s, chosen) {
			return s.members
		}
	}
	return chosen.members
}

// checkNewest refuses if a running member has committed entries that the source lacks.
func (f *facts) checkNewest(chosen *Source) error {
	best, found := f.newestPeer(func(p peer) bool {
		index, term := p.committed()
		ahead := index > chosen.Index || chosen.Term != 0 && term > chosen.Term
		return ahead && p.belongsTo(chosen) && p.peerInfo.MemberId != uint64(chosen.id)
	})
	if !found {
		return nil
	}
	return refuse(guardNewer, "%v has newer data than %v: stop that member, and run `coordd rebuild` on its machine",
		best, chosen)
}

// majority reports whether more than half of the voters have a place.
func majority(places map[member.ID]string, voters []*member.Member) bool {
	n := 0
	for _, m := range voters {
		if places[m.ID] != "" {
			n++
		}
	}
	return 2*n > len(voters)
}
