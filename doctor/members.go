package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errtext"
)

// dataDir returns the data directory of m, or a placeholder if it is unknown.
func (m *member) dataDir() string { return cmp.Or(m.Report.GetSetup().GetDataDir(), "DATA_DIR") }

// displaced reports whether the members that are missing may belong to another cluster now. Advice to
// start or to replace them would be wrong then.
func (e *exam) displaced() bool { return e.self.Report.GetAside() != "" }

// refuses reports whether a silent member runs, but TLS fails between it and the answering one.
func (e *exam) refuses(m *member) bool {
	return !m.waits() && errtext.AboutTLS(e.self.link(m).GetError()+m.Silence)
}

// absence returns a sentence about a member without a report.
func (e *exam) absence(m *member) string {
	if m.waits() {
		return m.whyWaits()
	}
	return fmt.Sprintf("%s does not answer %s", m.name, e.silence(m))
}

// silence returns where and why m has not answered.
func (e *exam) silence(m *member) string {
	return failure(m, cmp.Or(e.self.link(m).GetError(), m.Silence))
}

// answersForOther reports whether a member of another cluster has answered at the address of m.
func (c *cluster) answersForOther(m *member) bool {
	if l := c.self.link(m); l.GetError() != "" {
		return advice.Kind(l.ErrorKind) == advice.OtherCluster
	}
	return advice.Kind(m.SilenceKind) == advice.OtherCluster
}

// failure returns the end of a sentence about a failed connection to m.
func failure(m *member, why string) string {
	return "at " + strings.Join(m.Member.GetPeerURLs(), ", ") + ": " + sentence(m.withoutAddress(why))
}

// withoutAddress returns the text of a failed connection to m without the addresses at its beginning.
func (m *member) withoutAddress(why string) string {
	urls := strings.Join(m.Member.GetPeerURLs(), ", ")
	return strings.TrimPrefix(why, urls+": ")
}

// innermost returns the last cause in the text of a wrapped error, such as "connection refused".
func innermost(text string) string {
	parts := strings.Split(text, ": ")
	return strings.TrimRight(parts[len(parts)-1], ". ")
}

const replicaMissing = "It is a read replica, so only its own clients depend on it. But the cluster's format level cannot rise without it."

// silentMembers reports the members that nobody reaches. Without a quorum, leadership names the voters.
func (e *exam) silentMembers() {
	e.crashes()
	if !e.serves() {
		return
	}
	for _, m := range e.those(func(m *member) bool { return m.Report == nil && len(e.reachedBy(m)) == 0 }) {
		if m.displaced { // The finding stands-aside has the cause and the steps.
			continue
		}
		seen := e.absence(m)
		if e.refuses(m) {
			e.add("member-unreachable", Broken, fmt.Sprintf("%s runs, but nobody can connect to it %s", m.name, e.silence(m)),
				"It takes no part in the cluster.", Step{Text: e.linkAdvice(e.silence(m), e.self, m)}, e.again())
			continue
		}
		remove := e.command("member", "remove", m.argument())
		// An added member gets its vote only after it has run, so a voter without a name is an initial member.
		if m.Member.GetName() == "" && !m.waits() && m.votes() {
			e.add("member-never-started", Urgent, "The voter "+seen+" It has never run in this cluster.",
				"The cluster tolerates one failure fewer. If that machine has earlier data, the other members may have "+
					"lost their disks and begun empty, and it may have the only copy of the real data.",
				Step{Text: "Start it with the data directory that it has, and do not wipe or replace that directory. " +
					"With earlier data, it quarantines itself, and doctor then says how to keep them."},
				Step{"Only if its address is wrong, or you need neither the member nor its data:", remove})
			continue
		}
		if m.Member.GetName() == "" && !m.waits() {
			means := "It has no vote yet, so the cluster is not at risk. But no other member can be added meanwhile."
			if m.Member.GetIsReplica() {
				means = replicaMissing
			}
			e.add("member-never-started", Urgent, "The new member "+seen, means,
				Step{Text: "Start it with a new data directory and the settings that `member add` has printed."},
				Step{"If its address is wrong, or you do not need it:", remove})
			continue
		}
		severity, means := Urgent, "It is a learner, so the quorum does not depend on it."
		if m.Member.GetIsReplica() {
			means = replicaMissing
		}
		if m.votes() {
			severity, means = Broken, "The cluster keeps serving, but it tolerates one failure fewer."
		}
		if m.waits() {
			next := []Step{waitStep([]*member{m}), e.again()}
			if e.waitsToReplace(m) {
				next = e.orderedSteps([]*member{m})
			} else if m.waitsWithOrder() {
				next[0] = Step{Text: followReason}
			}
			e.add("member-waits", severity, seen+e.held(m), paragraph(e.moved(m), means), next...)
			continue
		}
		if e.namesakeAt(m) {
			e.add("member-down", severity, seen+e.held(m), means,
				Step{Text: "A member of another cluster runs at the address of " + m.name + ", and clients may depend on it. Follow the steps of the finding split."})
			continue
		}
		if e.laterCluster() != "" {
			e.add("member-down", severity, seen+e.held(m), paragraph(e.laterCluster(), means),
				Step{Text: "The machine of " + m.name + " may belong to that cluster now, so first follow the finding about " +
					"the archive. Start or remove " + m.name + " only if you keep this cluster."})
			continue
		}
		e.add("member-down", severity, seen+e.held(m), paragraph(e.moved(m), means), append(e.startSteps(m),
			Step{"If its machine or disk is permanently lost, remove it, and then add a new member " +
				"(docs/members.md):", remove})...)
	}
}

// startSteps returns the steps that bring back a member which does not answer.
func (e *exam) startSteps(m *member) []Step {
	if !e.answersForOther(m) {
		return []Step{{Text: "Start " + m.name + ". If it stops again, the last lines of its log say why. If it runs, check the network to its address."}}
	}
	v := advice.Values{Member: m.name}
	if urls := m.Member.GetClientURLs(); len(urls) > 0 {
		v.Command = e.at(urls, "doctor")
	}
	ask := firstStep(advice.OtherCluster, v)
	return []Step{ask, e.rejoinStep("To keep this cluster (docs/recovery.md#keep-the-other-cluster),", m)}
}

// progress reports members that are connected, but do not keep up or do not serve.
func (e *exam) progress() {
	if !e.serves() {
		return
	}
	for _, m := range e.members {
		r, now, earlier, u := m.Report, m.now(), m.before(stuckAfter), e.catchUp(m)
		if !e.follows(m) || e.cutOff(m) {
			continue // another finding has the cause
		}
		switch {
		case u != nil && u.Phase != coorddpb.CatchUp_ENTRIES && (u.Phase != coorddpb.CatchUp_OPENING || !u.overdue()):
			e.catchingUp(u)
		case earlier == nil: // it has only just started
		case now.AppliedIndex == earlier.AppliedIndex && earlier.AppliedIndex < earlier.CommitIndex:
			e.add("apply-stuck", Broken, fmt.Sprintf("%s has applied no entry for %s, although %d are committed and wait.", m.name, Span(millis(earlier.AgeMs)), now.CommitIndex-now.AppliedIndex),
				"Its data are old, and its clients wait. Usual causes are a disk that does not read, and a machine without free memory.",
				e.restart([]*member{m}, "with its data, unless its log names another cause"))
		case (u != nil || r.Lagging) && e.slowness(m) != "": // that finding has the cause
		case u != nil:
			e.catchingUp(u)
		case r.Absent != "":
			e.add("member-not-ready", Urgent, fmt.Sprintf("%s has run for %s, and serves no keys: %s", m.name, Span(millis(r.UptimeMs)), sentence(r.Absent)),
				"Its clients must use the other members.", Step{"Read its log and that of " + e.leader.name + ". Then check again:", e.command("doctor")})
		case r.Lagging:
			e.add("replica-lags", Urgent, fmt.Sprintf("The read replica %s does not keep up with the leader %s.", m.name, e.leader.name),
				"It is not ready. Its watches are late, and its linearizable reads are slow. The voters do not wait for it.",
				Step{"Check its CPU, its disk, and the bandwidth from the leader. Then check again:", e.command("doctor")})
		}
	}
}

// sharedNames reports members that have the same name. A cluster refuses a new member whose name is taken, but not one
// that starts with data.
func (e *exam) sharedNames() {
	for _, m := range e.members {
		name := m.Member.GetName()
		same := e.those(func(other *member) bool { return other.Member.GetName() == name })
		if name != "" && name != "default" && len(same) > 1 && same[0] == m {
			e.add("name-shared", Advice, fmt.Sprintf("The members %s are named %q.", names(same), name),
				"Commands and findings need their ids, and an order to rebuild cannot name one of them.",
				Step{"If one has replaced another, remove the old one. Otherwise restart each with its own --name, and with " +
					"its present directory as --data-dir. To see their addresses:", e.command("member", "list")})
		}
	}
}

// voterCount reports an even number of voters.
func (e *exam) voterCount() {
	// While the data differ, adding or removing an arbitrary voter could let wrong data win.
	if NeedsHashes(e.DescribeResponse) {
		return
	}
	n := len(e.voters())
	if e.unfinishedRebuild() != nil {
		return
	}
	if n%2 == 1 || !e.serves() || slices.ContainsFunc(e.members, func(m *member) bool { return m.Promoting }) {
		return
	}
	next := []Step{{Text: "To keep all voters, add another member (docs/members.md). " +
		"If a voter was meant to be a read replica, remove it, " +
		"add --replica to its settings, run `coordd rejoin` on its machine, and start it (docs/members.md#read-replicas)." +
		e.ifContainers(insteadOfRejoin(""))}}
	if ready := e.those(func(m *member) bool { return !m.votes() && !m.Member.GetIsReplica() && e.trouble(m) == "" }); len(ready) > 0 {
		next = []Step{{"Give the learner " + ready[0].name + " a vote:", e.command("member", "promote", ready[0].argument())}}
	} else {
		next = append(e.finishReplacement(), next...)
	}
	e.add("even-voters", Advice, fmt.Sprintf("The cluster has %d voters, and needs %d of them.", n, e.quorum()),
		fmt.Sprintf("It tolerates no more failures than one with %d. One more voter would tolerate one more.", n-1), next...)
}

// finishReplacement returns the step that removes the old member, if the cluster may have one voter too many because a
// member is being replaced. No report shows which member is the old one.
func (e *exam) finishReplacement() []Step {
	voters := e.voters()
	n, expected := len(voters), 0
	for _, m := range voters {
		expected = max(expected, int(m.Report.GetSetup().GetFounders()))
	}
	if n%2 == 1 || expected > n || n == 2 && expected != 1 { // the cluster grows, or has lost a voter
		return nil
	}
	return []Step{{"If you are replacing a member, give clients the new address, and remove the old member (docs/members.md#replace-a-member). The voters are " +
		names(voters) + ":", e.command("member", "remove", "OLD_MEMBER")}}
}
