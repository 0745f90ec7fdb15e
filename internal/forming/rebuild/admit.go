package rebuild

// This file decides about a rejoin. It does no I/O.

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/forming/lineage"
)

// admission is the decision about a rejoin.
type admission struct {
	// cluster is a member of the cluster to join.
	cluster peer
	// member is set if the files belong to a member of that cluster, so that nothing is to be done.
	member bool
	// loss describes the writes that only the old files have, or is empty.
	loss string
}

// admit decides whether the member with the files own may give them up for the cluster that serves.
func admit(own *Source, peers []peer, force bool) (a admission, err error) {
	if a.cluster, err = findCluster(own, peers); err != nil {
		return a, err
	}
	peerInfo := a.cluster.peerInfo
	if a.cluster.continues(own) {
		listed := slices.ContainsFunc(peerInfo.Members, func(m *rpcpb.Member) bool { return m.ID == uint64(own.id) })
		a.member = listed && (own.Running || own.Problem == "" && own.record.QuarantineReason == "")
	}
	if a.member || own.Empty {
		return a, nil
	}
	var objections []objection
	a.loss, objections = compare(own, a.cluster)
	// Clocks may differ, so this only warns.
	if made := peerInfo.GetPredecessor().GetRebuild(); a.loss != "" && made != nil && own.Time.UnixMilli() > made.UnixMs {
		a.loss += ". These files seem to have writes from AFTER the rebuild, until " + timeText(own.Time)
	}
	if len(objections) > 0 && lowersRevision(own, a.cluster) {
		objections = append(objections, objection{
			guard: guardUnrelated,
			reason: fmt.Sprintf("these files were rebuilt or restored from that cluster, "+
				"so revisions and fencing tokens would FALL from %d to %d", own.Revision, peerInfo.Revision),
			advice: "raise them first: stop that cluster, and rebuild it with --use and its own data, " +
				"and with a copy of this directory in --from (`coordd manual undo#undo-a-restore`)",
			unless: "no real client has used the cluster of these files",
		})
	}
	if own.noWAL {
		objections = slices.Insert(objections, 0, objection{
			guard:  guardUnusable,
			reason: own.Path + " has a data file, but no WAL of coordd",
			advice: "add the member's --wal-dir, or mount its volume",
			unless: "the WAL is lost",
		})
		a.loss = "any writes that only " + own.Path + " has"
	}
	if force {
		return a, nil
	}
	return a, refuseAll(objections)
}

// lowersRevision reports whether own would return to the cluster from which it was made, at a lower revision.
func lowersRevision(own *Source, cluster peer) bool {
	return lineage.Relate(own.lineage(), cluster.lineage()) == lineage.Successor && own.Revision > cluster.peerInfo.Revision
}

// findCluster returns a member of the only cluster that serves. An address in old data may have been reused, so an
// unrelated cluster there counts only if no other one serves.
func findCluster(own *Source, peers []peer) (peer, error) {
	serving := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return !p.serves })
	meant := slices.DeleteFunc(slices.Clone(serving), func(p peer) bool {
		return !p.listed && !p.belongsTo(own) && !p.replaces(own)
	})
	if len(meant) > 0 {
		serving = meant
	}
	for _, p := range serving {
		if first := serving[0]; !p.sameCluster(first) {
			return peer{}, refuse(guardSeveral, "two clusters serve, that of %v and that of %v: "+
				"stop all members of the one that you give up, and run `coordd rejoin` on their machines", first, p)
		}
	}
	// A member that has just joined does not know yet from which data its cluster was made.
	if i := slices.IndexFunc(serving, func(p peer) bool { return p.peerInfo.Predecessor != nil }); i >= 0 {
		return serving[i], nil
	}
	if len(serving) > 0 {
		return serving[0], nil
	}
	answers := ""
	for _, p := range peers {
		if p.peerInfo.GetAside() && p.replaces(own) {
			return peer{}, refuse(guardNoCluster, "%v has the rebuilt cluster, but stands aside, because it has met the old one.\n"+
				"Stop all members of the old cluster, run `coordd overrule` on the machine of that member, and repeat this command", p)
		}
		if p.peerInfo == nil {
			answers += fmt.Sprintf("; %v does not answer: %s", p, p.unclear)
		} else {
			answers += fmt.Sprintf("; %v has no quorum", p)
		}
	}
	if slices.ContainsFunc(peers, func(p peer) bool { return p.peerInfo == nil }) {
		return peer{}, refuse(guardNoCluster, "cannot tell whether a cluster serves%s.\n"+
			"Check that this member has the secret or the peer certificates of that cluster, and that the other member "+
			"has finished its start. Then repeat the command", answers)
	}
	return peer{}, refuse(guardNoCluster, "no cluster serves at the addresses in this member's settings and data%s.\n"+
		"First run `coordd rebuild` on one machine, unless that is done, and start that member. "+
		"If it runs at another address, name its client address with --endpoints", answers)
}

// compare describes the writes of own that a cluster may lack. It objects unless an operator has given them up.
func compare(own *Source, cluster peer) (loss string, _ []objection) {
	object := func(g Guard, reason, advice string) []objection {
		return []objection{{
			guard:  g,
			reason: reason,
			advice: advice,
			unless: "you keep that cluster (the old files stay, and `coordd revert` can copy keys back from intact ones)",
		}}
	}
	const check = "check that it is the cluster that you want to keep"
	rebuilt := cluster.peerInfo.GetPredecessor().GetRebuild()
	committed, _ := cluster.committed()
	loss = "any writes that only " + own.Path + " has"
	switch {
	case cluster.continues(own) && own.committed <= committed:
		return "", nil
	case cluster.lineage().GaveUp(own.lineage()):
		return loss + ", which the rebuild has given up", nil
	case cluster.peerInfo.Unused:
		reason := fmt.Sprintf("the cluster of %v is EMPTY, so it lacks all writes in %s", cluster, own.Path)
		return loss, object(guardUnrelated, reason, "stop its members, run `coordd rebuild` here, and `coordd rejoin` there")
	case !cluster.replaces(own) && !cluster.belongsTo(own):
		reason := fmt.Sprintf("the cluster of %v was not made from the data in %s, so it may lack their writes", cluster, own.Path)
		return loss, object(guardUnrelated, reason, check)
	case rebuilt == nil || cluster.belongsTo(own):
		reason := fmt.Sprintf("%s may have writes that the cluster of %v lacks", own.Path, cluster)
		return loss, object(guardLostWrites, reason, check)
	}
	contained := own.within(rebuilt.Index, rebuilt.Term)
	switch {
	case contained && own.openEnded:
		return "any writes in the unreadable part of " + own.Path, nil
	case contained:
		return "", nil
	case rebuilt.Earlier:
		return "the writes after the state that was chosen for the rebuild", nil
	}
	reason := fmt.Sprintf("%s has writes that the cluster of %v lacks (it ends at entry %d of term %d, "+
		"and that cluster was rebuilt from entry %d of term %d)",
		own.Path, cluster, own.Index, own.Term, rebuilt.Index, rebuilt.Term)
	advice := "to keep them, stop that cluster, run `coordd rebuild " + cmp.Or(own.builtFrom, own).option() + "` here, " +
		"and `coordd rejoin` there. " +
		"If that rebuild objects that the cluster was rebuilt already, add --force to it. " +
		"That gives up the writes since the first rebuild, which `coordd revert` can copy back"
	switch {
	case own.needsBase():
		advice += ". The data file here is damaged, so that rebuild also needs the archive, or --from with a copy of " +
			"the data from which the first one began"
	case own.Problem != "" && own.members == nil && own.builtFrom == nil:
		advice = "no rebuild can use them, because the files are unreadable, " +
			"so leave that cluster running, unless another machine has an intact copy of them"
	}
	return loss, object(guardLostWrites, reason, advice)
}
