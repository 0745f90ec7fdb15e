package rebuild

// This file compares the files of a member with the cluster that it is to join. It does no I/O.

import (
	"cmp"
	"fmt"
	"time"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/raftnode"
)

// compare describes the writes of own that a cluster may lack. It objects unless an operator has given them up.
func compare(own *Source, cluster peer) (loss string, _ []objection) {
	rebuilt := cluster.peerInfo.GetPredecessor().GetRebuild()
	committed, _ := cluster.committed()
	loss = "any writes that only " + own.Path + " has"
	switch {
	case cluster.continues(own) && own.committed <= committed:
		return "", nil
	case cluster.lineage().GaveUp(own.lineage()):
		return givenUp(own, cluster, loss+", which the rebuild has given up")
	case unusedSibling(own, cluster):
		return "", nil
	case !cluster.succeeds(own) && !cluster.belongsTo(own), cluster.peerInfo.Unused:
		return loss, objectToUnrelated(own, cluster)
	case rebuilt == nil || cluster.belongsTo(own):
		reason := fmt.Sprintf("%s may have writes that the cluster of %v lacks", own.Path, cluster)
		return loss, objectToLoss(ruleLostWrites, reason, adviseComparing)
	}
	contained := own.within(rebuilt.Index, rebuilt.Term)
	switch {
	case contained && own.openEnded:
		return "any writes in the unreadable part of " + own.Path, nil
	case contained:
		return "", nil
	case rebuilt.Earlier:
		return givenUp(own, cluster, "the writes after the state that was chosen for the rebuild")
	}
	reason := fmt.Sprintf("%s has writes that the cluster of %v lacks (it ends at entry %d of term %d, "+
		"and that cluster was rebuilt from entry %d of term %d)",
		own.Path, cluster, own.Index, own.Term, rebuilt.Index, rebuilt.Term)
	return loss, objectToLoss(ruleLostWrites, reason, adviseKeeping(own))
}

// givenUp returns the loss that an operator has chosen. Nobody has chosen to lose writes that were made afterwards.
// Only clocks show those, so a wrong clock can cause the objection.
func givenUp(own *Source, cluster peer, loss string) (string, []objection) {
	rebuilt := cluster.profile().Rebuilt
	written := own.lastWriteTime()
	if rebuilt.IsZero() || !written.After(rebuilt) {
		return loss, nil
	}
	reason := fmt.Sprintf("%s has writes from AFTER the rebuild, which the cluster of %v lacks (the last is of %s)",
		own.Path, cluster, timeText(written))
	advice := "their cluster has served again, and no plan has shown them, unless one of the clocks was wrong. " +
		"To look at them, run `" + own.openCommand() + "`"
	return loss + ", and writes from AFTER the rebuild", objectToLoss(ruleLostWrites, reason, advice)
}

// laterSibling reports whether own and the cluster were both rebuilt from one cluster, and own from no later state.
// That is so when the operator has begun again on a machine with newer data.
func laterSibling(own *Source, cluster peer) bool {
	ours := own.record.Predecessor.GetRebuild()
	theirs := cluster.peerInfo.GetPredecessor().GetRebuild()
	if ours == nil || theirs == nil || lineage.Relate(own.lineage(), cluster.lineage()) != lineage.Sibling {
		return false
	}
	// As in an election, the log with the later last entry has all committed entries of the other.
	return cmp.Or(cmp.Compare(ours.Term, theirs.Term), cmp.Compare(ours.Index, theirs.Index)) <= 0
}

// unusedSibling reports whether the cluster is a later sibling of own, to which no client has written.
func unusedSibling(own *Source, cluster peer) bool {
	return laterSibling(own, cluster) && own.Problem == "" && !own.writesAfter(raftnode.FoundingIndex, 0)
}

// adviseComparing is the next step if only the operator knows which of two clusters is the real one.
const adviseComparing = "compare both. To keep these data instead, " + adviseReplacing

// adviseReplacing leads from the cluster that serves to the data of this machine.
const adviseReplacing = "stop its members, run `coordd rebuild` here, and `coordd rejoin` there"

// objectToUnrelated objects to a cluster that was not made from the data of own.
func objectToUnrelated(own *Source, cluster peer) []objection {
	reason := fmt.Sprintf("the cluster of %v was not made from the data in %s, so it may lack their writes", cluster, own.Path)
	advice := adviseComparing
	switch {
	case cluster.peerInfo.Unused:
		reason = fmt.Sprintf("the cluster of %v is EMPTY, so it lacks all writes in %s", cluster, own.Path)
		advice = adviseReplacing
	case laterSibling(own, cluster):
		// To rebuild here once more would only lead back to the other machine.
		reason = fmt.Sprintf("the cluster of %v was not made from the data in %s, but by another rebuild from "+
			"the same or newer data, so it lacks only the writes since the rebuild here", cluster, own.Path)
		advice = "to keep the writes of both, add --force, and then run the `coordd revert` that this command prints"
	}
	return objectToLoss(ruleUnrelated, reason, advice)
}

// adviseKeeping returns the way to a cluster with the writes of own.
func adviseKeeping(own *Source) string {
	advice := "to keep them, stop that cluster, run `coordd rebuild " + cmp.Or(own.builtFrom, own).option() + "` here, " +
		"with the same settings, and `coordd rejoin` there. " +
		"If that rebuild objects that the cluster was rebuilt already, or that a member stands aside, add --force to it. " +
		"That gives up the writes since the first rebuild, which `coordd revert` can copy back"
	switch {
	case own.needsBase():
		return advice + ". The data file here is damaged, so that rebuild also needs the archive, or --from with a copy of " +
			"the data from which the first one began"
	case own.Problem != "" && own.members == nil && own.builtFrom == nil:
		return "no rebuild can use them, because the files are unreadable, " +
			"so leave that cluster running, unless another machine has an intact copy of them"
	}
	return advice
}

func objectToLoss(g Rule, reason, advice string) []objection {
	return []objection{{
		rule:   g,
		reason: reason,
		advice: advice,
		unless: "you keep that cluster (the old files stay, and `coordd revert` can copy keys back from intact ones)",
	}}
}

// lastWriteTime returns the time of the last write of a client, by the clock of the leader, or the zero time. The end
// of a lease is no such write.
func (s *Source) lastWriteTime() time.Time {
	var stampMs, writtenMs int64
	for _, e := range s.log {
		if unixMs, ok := apply.StampOf(e); ok {
			stampMs = unixMs
		}
		if apply.IsClientWrite(e) {
			writtenMs = stampMs
		}
	}
	if writtenMs = cmp.Or(writtenMs, s.contents.GetLastWriteMs()); writtenMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(writtenMs)
}
