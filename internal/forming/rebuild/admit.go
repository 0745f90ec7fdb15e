package rebuild

// This file decides about a rejoin. It does no I/O.

import (
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/rpcpb"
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
	if a.cluster.belongsTo(own) && !own.record.ContradictsCard(peerInfo) {
		listed := slices.ContainsFunc(peerInfo.Members, func(m *rpcpb.Member) bool { return m.ID == uint64(own.id) })
		a.member = listed && (own.Running || own.Problem == "" && own.record.QuarantineReason == "")
	}
	if a.member || own.Empty {
		return a, nil
	}
	a.loss, err = compare(own, a.cluster)
	if force {
		return a, nil
	}
	return a, err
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
		if first := serving[0]; p.peerInfo.ClusterId != first.peerInfo.ClusterId || p.peerInfo.Origin != first.peerInfo.Origin {
			return peer{}, refuse(guardSeveral, "two clusters serve, that of %v and that of %v: "+
				"stop all members of the one that you give up, and run `coordd rejoin` on their machines", first, p)
		}
	}
	if len(serving) > 0 {
		return serving[0], nil
	}
	answers := ""
	for _, p := range peers {
		if p.peerInfo == nil {
			answers += fmt.Sprintf("; %v does not answer: %s", p, p.unclear)
		} else {
			answers += fmt.Sprintf("; %v has no quorum", p)
		}
	}
	return peer{}, refuse(guardNoCluster, "no cluster serves at the addresses in this member's settings and data%s.\n"+
		"First run `coordd rebuild` on one machine, unless that is done, and start that member. "+
		"If it runs at another address, name its client address with --endpoints", answers)
}

// compare describes the writes of own that a cluster may lack. It refuses unless an operator has given them up.
func compare(own *Source, cluster peer) (loss string, err error) {
	const giveUp = "To give them up, add --force. The files are kept, and `coordd backup open` shows their keys"
	rebuilt := cluster.peerInfo.GetPredecessor().GetRebuild()
	committed, _ := cluster.committed()
	loss = "any writes that only " + own.Path + " has"
	switch {
	case own.noWAL:
		return loss, refuse(guardUnusable, "%s has a data file, but no WAL of coordd: add the member's --wal-dir, "+
			"or mount its volume. If the WAL is lost, add --force", own.Path)
	case cluster.belongsTo(own) && !own.record.ContradictsCard(cluster.peerInfo) && own.committed <= committed:
		return "", nil
	case slices.Contains(rebuilt.GetGivenUp(), own.Origin):
		return loss + ", which the rebuild has given up", nil
	case !cluster.replaces(own) && !cluster.belongsTo(own):
		return loss, refuse(guardUnrelated, "the cluster of %v was not made from the data in %s, so it may lack their writes. "+
			"Check that it is the cluster that you want to keep.\n%s", cluster, own.Path, giveUp)
	case rebuilt == nil || cluster.belongsTo(own):
		return loss, refuse(guardLostWrites, "%s may have writes that the cluster of %v lacks.\n%s", own.Path, cluster, giveUp)
	}
	last := own.entry(rebuilt.Index)
	diverged := last != nil && rebuilt.Index <= own.committed && last.GetTerm() != rebuilt.Term ||
		own.Term > rebuilt.Term && own.Index <= rebuilt.Index
	switch {
	case !diverged && !own.writesAfter(rebuilt.Index, rebuilt.Term) && own.openEnded:
		return "any writes in the unreadable part of " + own.Path, nil
	case !diverged && !own.writesAfter(rebuilt.Index, rebuilt.Term):
		return "", nil
	case rebuilt.Earlier:
		return "the writes after the state that was chosen for the rebuild", nil
	}
	return loss, refuse(guardLostWrites, "%s has writes that the cluster of %v lacks: it ends at entry %d, "+
		"and that cluster was rebuilt from entry %d.\n"+
		"To keep them, and give up the writes since the rebuild instead, stop that cluster, run "+
		"`coordd rebuild --use %[1]s --force` here, and `coordd rejoin --force` there.\n%[5]s",
		own.Path, cluster, own.Index, rebuilt.Index, giveUp)
}
