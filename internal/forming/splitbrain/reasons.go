package splitbrain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/member"
)

// This file has the texts of decisions. None advises to delete data.

// describe returns the ids, members and revision of a member's cluster.
func describe(c *peerInfo) string {
	var members []string
	for _, m := range c.Members {
		members = append(members, strings.TrimPrefix(m.GetName()+"="+strings.Join(m.GetPeerURLs(), "+"), "="))
	}
	slices.Sort(members)
	text := "members " + strings.Join(members, ",")
	if c.Origin != 0 {
		text += fmt.Sprintf(", origin %016x", c.Origin)
	}
	if c.Revision != 0 {
		text += fmt.Sprintf(", revision %d", c.Revision)
	}
	return fmt.Sprintf("cluster %v (%s)", member.ID(c.ClusterId), text)
}

// describeBoth describes our side and another one.
func (f facts) describeBoth(a answer, id sideID) string {
	relation := "a different cluster"
	switch {
	case id.Fork != 0:
		relation = fmt.Sprintf("which has committed other entries since term %d, as happens when a member returns from an old copy of its disk", id.Fork)
	case slices.Contains(f.self.GetPredecessor().GetRebuild().GetGivenUp(), a.Info.Origin):
		relation = errtext.GivenUp
	case succeeds(a.Info, f.self):
		relation = errtext.RunningSuccessor
	case succeeds(f.self, a.Info):
		relation = errtext.Predecessor
	case a.Info.ClusterId == f.self.ClusterId:
		relation = "which was bootstrapped separately with the same ids"
	}
	return fmt.Sprintf("this member has data of %s, but the member at %s answered for %s, %s", describe(f.self), a.URL, describe(a.Info), relation)
}

// describeSuccessor describes our side and a successor in the archive.
func (f facts) describeSuccessor(a answer) string {
	return fmt.Sprintf("this member has data of %s, but the archive %s shows that a later cluster (origin %016x) was restored or recovered, "+
		"and %s", describe(f.self), a.URL, a.Info.Origin, errtext.NotedSuccessor)
}

func (f facts) sharedWith(a answer) string {
	return f.describeSuccessor(a) + ". If clients have used that cluster, this one has undone their writes, and its fencing tokens are too low: " +
		"stop it, and follow docs/split.md#old-disks-return. If that cluster was only a drill, stop it, and choose the timeline of this one with coordd backup choose"
}

func (f facts) quarantinedFor(a answer, id sideID) string {
	if a.Noted {
		return fmt.Sprintf("%s. This member keeps its files. Compare both with coordd backup list. If clients have used the later cluster, "+
			"go on with its data, which a volume at %s may hide now (docs/split.md#old-disks-return). "+
			"If it serves on other machines, stop this member and run `coordd rejoin`. If it was only a drill, run %s",
			f.describeSuccessor(a), f.dir, f.overrule())
	}
	kept := "This member keeps its files, which may have writes that the other cluster lacks"
	if f.self.Unused {
		kept = "This member has started empty, and has no writes"
	}
	return fmt.Sprintf("%s. %s. Compare both clusters, and choose one. To use the other cluster, stop this member, run %s, and start it again. "+
		"To use the data of this member, stop the other cluster and run %s", f.describeBoth(a, id), kept, f.rejoin(), f.overrule())
}

func (f facts) copied(url string, presumed bool) string {
	seen := "has answered at its stored address"
	if presumed {
		seen = "has once answered at the address that the cluster has now stored for it,"
	}
	return fmt.Sprintf("member %v %s %s, so %s is a copy of its data directory. "+
		"To keep that member, stop this process for good and move the directory to a safe place. "+
		"To let this process take its place and get the later writes from the other members, stop that member and run %s", member.ID(f.self.MemberId), seen, url, f.dir, f.overrule())
}

func (f facts) splitBy(a answer, id sideID) string {
	return "two clusters serve clients: " + f.describeBoth(a, id) + ". Save a snapshot of each, choose one, and stop all members of the other. " +
		"Then run `coordd rejoin` on their machines"
}

// namesakeAnswers describes a namesake that runs at the address of our member m.
func (f facts) namesakeAnswers(a answer, m *rpcpb.Member) string {
	return f.describeNamesake(a, m, "this cluster")
}

// namesakeCalls describes a namesake that lists its member m at the address of this member.
func (f facts) namesakeCalls(a answer, m *rpcpb.Member) string {
	return f.describeNamesake(a, m, "the other cluster")
}

// describeNamesake describes our side and a namesake. loser is the cluster whose member m no longer runs at its address.
// The removal comes last, because it would also end the alarm of a real split brain.
func (f facts) describeNamesake(a answer, m *rpcpb.Member, loser string) string {
	return fmt.Sprintf("two clusters serve, and %s, %s at %s: %s. "+
		"If one was built to replace the other, save a snapshot of each, choose one, and stop all members of the other. "+
		"Only if they are separate services, take that machine out of the endpoints of the clients of %s, "+
		"and remove or move member %v in %[5]s (docs/backup.md#two-clusters-list-the-same-member)",
		errtext.Namesake, m.GetName(), strings.Join(m.GetPeerURLs(), "+"), f.describeBoth(a, sideID{}), loser, member.ID(m.GetID()))
}

func (f facts) behind(floor uint64) string {
	// A learner never campaigns, so coordd overrule would change nothing.
	if find(f.self.Members, f.self.MemberId).GetIsLearner() {
		return fmt.Sprintf("another member has committed the entries up to %d, and this one only those up to %d, "+
			"so it waits for a leader that has them. If the voters work and this lasts, run coordd doctor", floor, committed(f.self))
	}
	return fmt.Sprintf("another member has committed the entries up to %d, and this one only those up to %d, so it waits for a leader that has them: "+
		"start the other members. If they are lost for good, give up these entries with %s", floor, committed(f.self), f.overrule())
}

// overrule returns the command that overrules a decision, for a shell.
func (f facts) overrule() string {
	return "`coordd overrule --data-dir " + keytext.Command(f.dir) + "`"
}

// rejoin returns the command that replaces this member by a new one, as part of a sentence.
func (f facts) rejoin() string {
	return "`coordd rejoin --data-dir " + keytext.Command(f.dir) + "` with the member's settings"
}

func (f facts) removed() string {
	return fmt.Sprintf("the member has been permanently removed from the cluster: member %v, cluster %v; "+
		"to use this server again, run %s", member.ID(f.self.MemberId), member.ID(f.self.ClusterId), f.rejoin())
}

func (f facts) bootstrapped(why string) string {
	return fmt.Sprintf("member %s (%v) has already been bootstrapped: it %s, but %s does not contain its data; it has lost entries that it had acknowledged, "+
		"so it must not take part again; restore its latest files, not an older copy, or remove the member and add it again with an empty data directory "+
		"(coordd member remove, coordd member add); `coordd rejoin` does both", f.name, member.ID(f.self.MemberId), why, f.dir)
}

func (f facts) foreign(a answer) string {
	if c := a.Info; f.self.Predecessor != nil && c.Predecessor != nil && len(c.Members) == len(f.self.Members) && claims(c, f.self) {
		return fmt.Sprintf("member %s and the member at %s were restored from different snapshots, or with different flags: this one has %s, and the other one %s; "+
			"choose one snapshot, stop all members, run `coordd rebuild --use FILE` on one machine, start its member, "+
			"and run `coordd rejoin` on the others", f.name, a.URL, describe(f.self), describe(c))
	}
	return fmt.Sprintf("member %s is new in %s, but the member at %s belongs to %s; start all members of a cluster with the same "+
		"Config.InitialCluster (--initial-cluster) and Config.ClusterToken (--initial-cluster-token), and each new member with an empty data directory; "+
		"to join that cluster, as after a rebuild, run %s",
		f.name, describe(f.self), a.URL, describe(a.Info), f.rejoin())
}

// unconfirmed returns what a member without a log waits for.
func (f facts) unconfirmed() string {
	parts := []string{"it has no data and waits until the other members confirm that it is new, or a majority is new"}
	for _, a := range f.answers {
		switch {
		case a.Info == nil:
			parts = append(parts, fmt.Sprintf("%s does not answer: %v", a.URL, a.Err))
		case a.Info.Process == f.self.Process:
			parts = append(parts, a.URL+" leads to this member")
		case a.Info.Blank:
			parts = append(parts, a.URL+" has no data either")
		default:
			parts = append(parts, a.URL+" has data, but no leader that lists this member")
		}
	}
	return strings.Join(parts, "; ")
}
