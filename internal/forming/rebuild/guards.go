package rebuild

// This file decides whether a rebuild may happen. It does no I/O.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/keytext"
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
	if chosen != nil {
		return chosen, f.check(chosen)
	}
	err = f.withSurvivors(err)
	if signs := f.signsOfOthers(); len(signs) > 0 && !f.force {
		// This refusal does not name --force, because the objections to the source are not known yet.
		o := signs[0]
		err = refuse(o.guard, "%s: %s.\nIf %s, this remains: %v", o.reason, o.advice, o.unless, err)
	}
	return nil, cmp.Or(f.checkAlone(), err)
}

// check returns the refusal of a rebuild from a source. What a running member proves cannot be overridden: the
// operator can stop that member.
func (f *facts) check(chosen *Source) error {
	if err := cmp.Or(f.checkAlone(), checkUsable(chosen)); err != nil {
		return err
	}
	if !f.force {
		if err := refuseAll(f.objections(chosen)); err != nil {
			return err
		}
	}
	if f.earlier(chosen) {
		return nil
	}
	return f.checkNewest(chosen)
}

// objections returns all that --force overrides in a rebuild from a source.
func (f *facts) objections(chosen *Source) []objection {
	all := slices.Concat(f.signsOfOthers(), f.objectToData(chosen))
	if f.earlier(chosen) {
		return all
	}
	return slices.Concat(all, f.objectToMembership(chosen), f.objectToQuorum(chosen))
}

// earlier reports whether the operator gives up later writes of the chosen cluster on purpose. A choice that only
// passes over an unreadable source, or over another cluster, says nothing about the data of other machines.
func (f *facts) earlier(chosen *Source) bool {
	if f.explicit == nil {
		return false
	}
	return f.pointInTime || chosen.Kind == Snapshot || slices.ContainsFunc(f.sources, func(s *Source) bool {
		return sameCluster(chosen, s) && s.Problem == "" && s.writesAfter(chosen.Index, chosen.Term)
	})
}

// undoes reports whether the rebuild returns from the member's cluster to another one.
func (f *facts) undoes(chosen *Source) bool {
	return slices.ContainsFunc(f.sources, func(s *Source) bool {
		return !s.Empty && s.Kind != Snapshot && f.givesUp(chosen, s)
	})
}

// givesUp reports whether the operator prefers the chosen cluster to another one, to which s belongs. A leftover of
// the predecessor does not count: that choice was made before, and says nothing about machines that have not rejoined.
func (f *facts) givesUp(chosen, s *Source) bool {
	leftover := slices.ContainsFunc(f.sources, func(heir *Source) bool {
		return sameCluster(heir, chosen) && heir.succeeds(s)
	})
	return f.explicit != nil && s.Origin != 0 && s.Origin != chosen.Origin && !leftover
}

// adviseRejoin is the next step on a machine whose cluster runs elsewhere.
const adviseRejoin = "run `coordd rejoin` on this machine"

// checkAlone refuses if running members prove that the new cluster would be a second one.
func (f *facts) checkAlone() error {
	for _, p := range f.peers {
		related := slices.ContainsFunc(f.sources, p.belongsTo) || slices.ContainsFunc(f.sources, p.replaces)
		var otherwise string
		if !related {
			otherwise = ". If that cluster has nothing to do with this one, remove its address from the member's settings"
		}
		switch {
		case p.peerInfo == nil || p.peerInfo.Aside || !related && !p.listed:
		case p.peerInfo.Predecessor != nil && !p.belongsTo(f.own) && (p.serves || p.replaces(f.own)):
			return refuse(guardRebuilt, "%v belongs to a cluster that was rebuilt or restored already: %s.\n"+
				"To replace that cluster instead, stop all its members first%s", p, adviseRejoin, otherwise)
		case p.serves:
			return refuse(guardServes, "the cluster of %v serves, so a rebuild would create a second one.\n"+
				"To replace its data, stop all its members, and repeat the command. To return to it with a lost or "+
				"damaged member, %s%s", p, adviseRejoin, otherwise)
		case f.mayElect(p):
			return refuse(guardServes, "most voters in the cluster of %v run, so it serves as soon as they elect a leader, "+
				"and a rebuild would create a second one.\nIf they elect none, `coordd doctor` says why. "+
				"To replace its data, stop all its members, and repeat the command%s", p, otherwise)
		}
	}
	return nil
}

// mayElect reports whether a majority of the voters in the cluster of p run.
func (f *facts) mayElect(p peer) bool {
	running := map[member.ID]string{}
	for _, other := range f.peers {
		if c := other.peerInfo; other.sameCluster(p) && !c.Aside && !c.Blank {
			running[member.ID(c.MemberId)] = other.String()
		}
	}
	return majority(running, votersOf(p.members()))
}

// signsOfOthers returns the signs of another cluster that does not answer now.
func (f *facts) signsOfOthers() (signs []objection) {
	rebuilt := objection{
		guard:  guardRebuilt,
		advice: "start the member on which that was done, and " + adviseRejoin,
		unless: "that cluster is lost or unwanted, and all its members are stopped",
	}
	quarantined := func(p peer) bool { return p.belongsTo(f.own) && p.peerInfo.Aside }
	switch {
	case f.successor != 0:
		rebuilt.reason = fmt.Sprintf("the archive shows that this cluster was rebuilt or restored already, "+
			"as origin %016x", f.successor)
	case len(f.awaited) > 0:
		rebuilt.reason = "`coordd rejoin` has prepared this member for the cluster at " + strings.Join(f.awaited, ", ")
		rebuilt.advice = "start that cluster, and then this member"
	case f.own.record.QuarantineReason != "" || slices.ContainsFunc(f.peers, quarantined):
		rebuilt.reason = "a member of this cluster stands aside, because it has met another cluster in its place"
		rebuilt.advice = "start that cluster, which the member's log names, and " + adviseRejoin
	}
	if rebuilt.reason != "" {
		signs = append(signs, rebuilt)
	}
	if f.repeated {
		signs = append(signs, objection{
			guard:  guardRebuilt,
			reason: "the same command has created this member, which has run since",
			advice: "just start it",
			unless: "you want to rebuild again, and to give up the writes since then",
		})
	}
	for _, p := range f.peers {
		if p.peerInfo == nil {
			signs = append(signs, objection{
				guard:  guardUnclear,
				reason: fmt.Sprintf("%v may run, but does not answer (%s)", p, p.unclear),
				advice: "stop it, or give this command the member's settings with the secret or the certificates",
				unless: "you know that no member runs at " + p.url,
			})
		}
	}
	return signs
}

// withSurvivors adds the running member with the most entries to a refusal.
func (f *facts) withSurvivors(refusal error) error {
	best, found := f.newestPeer(func(p peer) bool {
		return p.peerInfo.MemberId != uint64(f.own.id) && (p.belongsTo(f.own) || p.listed && f.own.Origin == 0)
	})
	if !found {
		return refusal
	}
	return keytext.Errorf("%w.\nOf the other members that run, %v has the newest data", refusal, best)
}

// newestPeer returns the member with the most committed entries among those with data that match.
func (f *facts) newestPeer(matches func(peer) bool) (best peer, found bool) {
	var most uint64
	for _, p := range f.peers {
		if index, _ := p.committed(); index > most && (p.damaged || !p.peerInfo.Blank) && matches(p) {
			best = p
			most = index
		}
	}
	return best, most > 0
}

// checkUsable refuses an explicit choice that cannot be carried out.
func checkUsable(s *Source) error {
	switch {
	case s.Empty && s.Index == 0:
		return refuse(guardNoData, "%v has no data, so the new cluster would be empty: choose another source", s)
	case s.Problem == "":
	case s.Kind == Archive, s.members == nil, s.unopened:
		return refuse(guardUnusable, "cannot use %v: %s.\n%s", s, s.Problem, waysAround(s, nil, []*Source{s}))
	}
	return nil
}

// objectToData objects to a source whose data are empty, wrong or damaged.
func (f *facts) objectToData(s *Source) (all []objection) {
	advice := "choose another source, or run the command on another machine"
	if f.pointInTime {
		advice = "choose another time, revision or position"
	}
	add := func(g Guard, reason, unless string) {
		all = append(all, objection{
			guard:  g,
			reason: reason,
			advice: advice,
			unless: unless,
		})
	}
	if s.Empty || s.keyless {
		part := "the chosen state"
		if s.Problem != "" {
			part = "the readable part"
		}
		add(guardNoData, fmt.Sprintf("%s of %v has no keys", part, s), "you want a cluster without keys")
	}
	if slices.ContainsFunc(f.sources, func(witness *Source) bool { return witness.accuses(s) }) {
		add(guardCorrupt, fmt.Sprintf("the alarm CORRUPT says that %v differs from the data of the other members", s),
			"you have checked that its values are right")
	}
	if s.damage != nil {
		add(guardUnusable, fmt.Sprintf("%v is damaged (%s)", s, s.Problem),
			"there is no intact copy, and you will check the values, which the new cluster takes for correct")
	}
	return all
}

// objectToMembership objects to the directory of a removed member, and to an undo from a minority.
func (f *facts) objectToMembership(chosen *Source) []objection {
	if chosen.Base != nil && chosen.members == nil && f.undoes(chosen) {
		// The members are known only after the replay, but the operator must read all objections before it.
		return []objection{{
			guard:  guardMinority,
			reason: "other members of the chosen cluster may have newer writes than " + chosen.Path,
			advice: "copy their directories to this machine, and name them with --from",
			unless: "you have named all that are not lost",
		}}
	}
	if chosen.Kind != Directory || chosen.id == 0 || chosen.members == nil {
		return nil
	}
	if chosen.self() == nil {
		return []objection{{
			guard:  guardRemoved,
			reason: fmt.Sprintf("the member in %s was removed from its cluster, so its data are old", chosen.Path),
			advice: "run the command on another machine",
			unless: "no other machine has data",
		}}
	}
	if voters := votersOf(chosen.members); f.undoes(chosen) && !majority(f.seen(chosen), voters) {
		return []objection{{
			guard:  guardMinority,
			reason: "other members of the chosen cluster may have newer writes than " + chosen.Path,
			advice: fmt.Sprintf("copy their kept directories to this machine, "+
				"and name those of at least %d of its %d voters with --from", len(voters)/2+1, len(voters)),
			unless: "those directories are lost",
		}}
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

// objectToQuorum objects if starting the old members would bring the cluster back with the chosen data.
//
// Until a change of the members is known to be committed, that takes a majority of the voters before and after it.
func (f *facts) objectToQuorum(chosen *Source) []objection {
	if slices.ContainsFunc(f.sources, func(s *Source) bool { return sameCluster(s, chosen) && s.corrupt() }) {
		return nil
	}
	settled := chosen.electors == nil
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
		if s.id != 0 && s.Problem == "" && !s.barred && sameCluster(s, chosen) {
			available[s.id] = "the member in " + s.Path
			complete = complete || s.covers(chosen)
			settled = settled || s.covers(chosen) && s.electors == nil && s.self() != nil && s.self().Voter()
		}
	}
	names := strings.Join(slices.Sorted(maps.Values(available)), ", ")
	switch {
	case !complete || f.undoes(chosen) || !majority(available, votersOf(f.membersOf(chosen))):
	case settled || majority(available, votersOf(chosen.electors)):
		return []objection{{
			guard:  guardQuorum,
			reason: "the cluster can have a quorum again without a rebuild, and then loses nothing",
			advice: "start " + names + ". To go back to an earlier state, choose it with --at, --rev or --use",
			unless: "these members cannot start",
		}}
	case runs:
		return []objection{{
			guard:  guardQuorum,
			reason: "the last change of the members may be unfinished, and only a running member can know",
			advice: "of " + names + ", stop those that run, and name their data directories with --from",
			unless: "you give up the writes that only they have",
		}}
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
		if p.damaged && term < chosen.Term {
			// Its last entries were never committed, and a later leader has replaced them.
			return false
		}
		// A running member gets ahead of its own WAL as the survey has read it.
		itself := chosen.Running && p.peerInfo.MemberId == uint64(chosen.id)
		return ahead && p.belongsTo(chosen) && !itself || p.replaces(chosen) && !p.peerInfo.Aside
	})
	if !found {
		return nil
	}
	if best.damaged {
		return refuse(guardNewer, "%v has damaged files, but its WAL is intact, and newer than %v: stop that member, and "+
			"run `coordd rebuild` on its machine, or copy its directory to this one and add --from", best, chosen)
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
