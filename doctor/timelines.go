package doctor

// This file has the advice for an archive with diverged timelines. The archive shows how their clusters are related,
// but not which one the clients use: a rebuild looks like a drill. So the steps for the usual case come first, and
// each choice names its condition.

import (
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/spelling"
)

// onlyMissing explains the limits of revert --only-missing.
const onlyMissing = "That keeps the values of existing keys, and also brings back keys that were deleted on purpose"

// timelines returns the other timelines of one kind in the archive of m.
func (m *member) timelines(kinship coorddpb.ArchiveTimeline_Kinship) []*coorddpb.ArchiveTimeline {
	all := slices.Clone(m.archive().GetVerdict().GetOthers())
	return slices.DeleteFunc(all, func(t *coorddpb.ArchiveTimeline) bool { return t.GetKinship() != kinship })
}

func describeTimeline(t *coorddpb.ArchiveTimeline) string {
	changed := time.UnixMilli(t.GetChangedUnixMs()).Local().Format(spelling.TimeLayout)
	return fmt.Sprintf("restore point %s, last change at %s", t.GetPosition(), changed)
}

// divergence describes how the other timelines in the archive of m have come about, or returns "" if that is unknown.
func (m *member) divergence() string {
	if later := m.timelines(coorddpb.ArchiveTimeline_REPLACEMENT); len(later) > 0 {
		return fmt.Sprintf("This may be the OLD side of a split brain: a later cluster was rebuilt or restored "+
			"in its place (%s).", describeTimeline(later[len(later)-1]))
	}
	if ignored := m.timelines(coorddpb.ArchiveTimeline_IGNORED); len(ignored) > 0 {
		return fmt.Sprintf("This cluster has started WITHOUT the data of an earlier cluster in its archive (%s).",
			describeTimeline(ignored[0]))
	}
	if old := m.timelines(coorddpb.ArchiveTimeline_REPLACED); len(old) > 0 {
		return fmt.Sprintf("This cluster was rebuilt or restored in the place of an old one, which has served "+
			"since then, as in a split brain (%s).", describeTimeline(old[0]))
	}
	return ""
}

// timelineSteps returns the steps for diverged timelines in the archive of m.
func (e *exam) timelineSteps(m *member) []Step {
	if later := m.timelines(coorddpb.ArchiveTimeline_REPLACEMENT); len(later) > 0 {
		return e.oldSideSteps(m, later[len(later)-1])
	}
	if ignored := m.timelines(coorddpb.ArchiveTimeline_IGNORED); len(ignored) > 0 {
		return e.ignoredSteps(m, ignored)
	}
	if old := m.timelines(coorddpb.ArchiveTimeline_REPLACED); len(old) > 0 && len(m.archive().Verdict.Others) == 1 {
		return e.newSideSteps(m, old[0])
	}
	return e.chooseLine(m)
}

// oldSideSteps returns the steps for a cluster that serves although a later one was restored in its place.
func (e *exam) oldSideSteps(m *member, later *coorddpb.ArchiveTimeline) []Step {
	const keep = "To keep the later cluster, check that it serves, and"
	command := e.onMachine(m, "rejoin", "--endpoints", "LATER_ENDPOINT")
	rejoin := Step{
		keep + " stop ALL members of this one. On each of their machines, " +
			"run rejoin, and start the member. It keeps the old files, and needs --force if only they have some " +
			"writes. " + AddSettings + ". For " + m.name + ":",
		command,
	}
	if c := e.container(m); c != nil {
		rejoin = Step(c.RejoinStep(keep, "ALL members of this one", command))
	}
	return []Step{
		m.archiveStep("Find out which cluster the clients should use. After a disaster, that is the later one. "+
			"See when each has written", "backup", "list"),
		rejoin,
		{
			"Then copy back the keys that only this side has, from the directory that rejoin has kept. " +
				onlyMissing + ". See the preview:",
			e.at([]string{"LATER_ENDPOINT"}, "revert", "", "--prefix", "--only-missing", "--dry-run", "--from-snapshot", "KEPT_DIR"),
		},
		m.chooseTimeline("Then record that restores take the later cluster", later.Position),
		e.chooseOwnLine(m, "Only if the later cluster was a drill or a copy, skip those steps: stop it, "+
			"and record that restores take this cluster and omit the later one's writes"),
	}
}

// newSideSteps returns the steps for a restored cluster whose predecessor has served again.
func (e *exam) newSideSteps(m *member, old *coorddpb.ArchiveTimeline) []Step {
	return []Step{
		{Text: "To keep this cluster, stop all members of the old one that still run. " +
			"On their machines, run `coordd rejoin` with the --endpoints of this cluster, and start them." +
			e.ifContainers(insteadOfRejoin(e.predecessorOrder()))},
		m.archiveStep("Check that the old timeline still ends at "+old.Position+", or use its new end below", "backup", "list"),
		e.compareTimeline(m, "Copy back the keys that only the old cluster has. "+onlyMissing+". The directory that rejoin "+
			"has kept may have later keys, and works with --from-snapshot. See the preview", old.Position,
			"", "--prefix", "--only-missing"),
		e.chooseOwnLine(m, "Then record that restores take this cluster. That deletes nothing, and ends this finding within a minute"),
		m.chooseTimeline("Only if this cluster is a drill or a copy, skip those steps: stop it, "+
			"and record that restores take the original", old.Position),
	}
}

// ignoredSteps returns the steps for a cluster that has begun without the data in its archive.
func (e *exam) ignoredSteps(m *member, ignored []*coorddpb.ArchiveTimeline) []Step {
	next := []Step{m.archiveStep("Check that the earlier cluster has stopped writing, and which timeline has your data. "+
		"If it still serves elsewhere, do not rebuild: stop this one, or give it another --backup-url", "backup", "list")}
	for i, t := range ignored { // in the order in which they have begun
		purpose := "To get the data of the earliest cluster back (" + describeTimeline(t) + ")"
		switch {
		case len(ignored) == 1:
			purpose = "To get the earlier data back, unless their cluster still serves elsewhere"
		case i > 0:
			purpose = "Another cluster began later (" + describeTimeline(t) + "). It may be staging, or another " +
				"empty start. Only if you have seen that it has your data"
		}
		next = append(next, e.returnStep(m, purpose, t.Position))
	}
	if len(ignored) == 1 { // there is nothing to choose
		slices.Reverse(next)
	}
	next = append(next, e.afterReturn(m)...)
	return append(next, e.chooseOwnLine(m, "Only if you want NONE of the earlier data, skip those steps, "+
		"and record that restores take this new cluster"))
}

// returnStep returns the step that replaces this cluster with an earlier timeline. The purpose has no final stop.
func (e *exam) returnStep(m *member, purpose, position string) Step {
	flags := []string{"--position", position}
	if e.inContainer(m) {
		return e.planStep(m, purpose, flags...)
	}
	return Step{
		fmt.Sprintf("%s, stop all members, run this on the machine of %s, and start %[2]s. "+
			"It shows its plan, asks, and keeps the present files. %s:", purpose, m.name, AddSettings),
		e.onMachine(m, "rebuild", append(m.identityFlags(), flags...)...),
	}
}

// afterReturn returns the steps that follow returnStep.
func (e *exam) afterReturn(m *member) []Step {
	copyBack := Step{
		"If clients have written to this cluster, copy their new keys from the directory that rebuild has kept. " +
			"See the preview:",
		e.command("revert", "", "--prefix", "--only-missing", "--dry-run", "--from-snapshot", "KEPT_DIR"),
	}
	if e.inContainer(m) {
		return []Step{copyBack}
	}
	return []Step{rejoinOthers, copyBack}
}

// chooseLine returns the steps for timelines of which only the operator knows the right one.
func (e *exam) chooseLine(m *member) []Step {
	lines := fmt.Sprintf("Compare the timelines. The restore points of this cluster begin with %016x.", e.GetOrigin())
	problem := m.problem()
	if u := m.archive().GetVerdict().GetUndecided(); u != nil {
		problem = u.Description
	}
	if problem != "" {
		lines += fmt.Sprintf(" %s reports: %s", m.name, sentence(problem))
	}
	const purpose = "If this cluster should have the data of the other timeline"
	rebuild := Step{Text: purpose + ", stop all members, and run `coordd rebuild --position OTHER_POSITION` on one " +
		"machine (docs/backup.md#choose-a-timeline)."}
	if e.inContainer(m) {
		rebuild = e.planStep(m, purpose, "--position", "OTHER_POSITION")
	}
	return []Step{
		m.listArchive(),
		{Text: lines},
		e.compareTimeline(m, "See how the keys of the other timeline differ, with its restore point from the list. "+
			"This changes nothing. With --only-missing in place of --dry-run, it copies the keys that this cluster lacks",
			"OTHER_POSITION", "--all"),
		{Text: "Stop the cluster that should not write here, which may be this one, or give it another --backup-url."},
		rebuild,
		e.chooseOwnLine(m, "Otherwise record that restores take this cluster. "+
			"That deletes nothing, and you can choose again with a restore point of another timeline"),
	}
}

// compareTimeline returns a step with the preview of a revert to a position. The text has no final stop. keys has the
// arguments that select the keys.
func (e *exam) compareTimeline(m *member, text, position string, keys ...string) Step {
	source := []string{"--dry-run", "--from-backup", m.archiveURL(), "--position", position}
	words := slices.Concat([]string{"revert"}, keys, source, m.identityFlags())
	return Step{text + ":", e.command(words...)}
}

// chooseTimeline returns the step that makes restores take the timeline of a position. The text has no final stop.
func (m *member) chooseTimeline(text, position string) Step {
	step := m.archiveStep(text, "backup", "choose")
	step.Command += " " + keytext.Command("--position", position)
	return step
}
