package doctor

import (
	"fmt"

	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/keytext"
)

// This file has the steps for a member that knows of another cluster in the place of its own. If that cluster was
// restored from this one, it has the newer data, so the steps that keep them come first and those that give them up
// last.

// quarantineSteps returns the steps for a member that is quarantined.
func (e *exam) quarantineSteps(m *member) []Step {
	why := m.Report.Aside
	noted, restored := errtext.NamesNotedSuccessor(why), errtext.NamesRunningSuccessor(why)
	if (noted || restored) && m.Member.GetIsReplica() {
		return []Step{{Text: FormerReplica{Name: m.Member.Name}.Next()}}
	}
	if noted {
		return append(e.laterDataSteps(m), overruleSteps(m.dataDir(), "Only if the later cluster was a drill, and you want none of its writes: stop it, and run this on the machine of "+
			m.name+". One member is enough: the rest of this cluster follows, and the archive records the choice.")...)
	}
	if errtext.NamesGivenUp(why) {
		finish := overruleSteps(m.dataDir(), m.name+" was rebuilt to replace the other cluster, whose members were then "+
			"started without `coordd rejoin`. To finish the rebuild, stop all of those, and run this on the machine of "+m.name+".")
		return append(finish, rejoinOthers, Step{Text: copyBack}, e.rejoinStep("Only if the rebuild was a mistake,", m))
	}
	next := []Step{
		{Text: "Either cluster can be the right one. Compare their members and their keys. " +
			"When " + m.name + " is stopped, `coordd backup open " + keytext.Operands(m.dataDir()) +
			"` serves a copy of its keys (docs/split.md#split-brain)."},
		e.rejoinStep("To keep the other cluster,", m),
	}
	keep := "To keep the data of " + m.name + ", save"
	if restored {
		next = []Step{e.rejoinStep("The other cluster was rebuilt or restored from this one. If clients have used it, "+
			"it has the later writes, so keep it (docs/split.md#keep-the-other-cluster):", m)}
		keep = "Only if you want the old data of " + m.name + " back, and none of the other cluster's writes: save"
	}
	next = append(next, Step{Text: copyBack})
	if !errtext.NamesPredecessor(why) {
		next = append(next, e.undoStep("Only if you want the old data of "+m.name+" back, although the other "+
			"cluster was restored from this one and clients have used it, do this instead of the next steps", m))
	}
	return append(next, overruleSteps(m.dataDir(), keep+" a snapshot of the other cluster, stop all its members, and run this on the machine of "+
		m.name+". One member is enough, because the rest of its cluster follows.")...)
}

// overruleSteps returns a dry run of overrule, which the given sentences introduce, and then the command itself.
func overruleSteps(dir, text string) []Step {
	return []Step{
		{text + " First see what would happen:", keytext.Command("coordd", "overrule", "--dry-run", "--data-dir", dir)},
		{"Only if you accept what the dry run has printed:", keytext.Command("coordd", "overrule", "--data-dir", dir)},
	}
}

// laterDataSteps returns the steps that lead to the data of a restored cluster which only the archive of m shows.
func (e *exam) laterDataSteps(m *member) []Step {
	restore := Step{
		"If the later directories are lost, stop all members, and rebuild the later cluster from the archive:",
		e.onMachine(m, "rebuild", "--use", "archive"),
	}
	if m.archive().GetRestores() {
		restore = Step{Text: "If the later directories are lost, keep the old ones, and start the members with empty " +
			"data directories. --backup-restore then restores the later cluster, or the log says why it waits."}
	}
	dir := "the data directory"
	if known := m.Report.GetSetup().GetDataDir(); known != "" {
		dir = known
	}
	return []Step{
		m.archiveStep(fmt.Sprintf("See when the later cluster has served (docs/split.md#old-disks-return). "+
			"The restore points of this older cluster begin with %016x", e.GetOrigin()),
			"backup", "list"),
		e.rejoinStep("If clients have used the later cluster, go on with its data. Start its members. "+
			"A volume that was mounted late at "+dir+" hides the later files, so unmount it to reach them. "+
			"When that cluster serves, and unless this machine has its files,", m),
		restore,
		{Text: copyBack},
		e.undoStep("To return to the old data although clients have used the later cluster", m),
	}
}

// split reports the alarm SPLIT of a member.
func (e *exam) split(m *member) {
	save := e.at(first(m.Member.GetClientURLs()), "snapshot", "save", "cluster-"+m.argument()+".db")
	if m.knowsNamesake() {
		e.namesake(m, save)
		return
	}
	if errtext.NamesNotedSuccessor(m.Report.Split) {
		next := append([]Step{{"Save a snapshot of this cluster, which may have writes that the later one lacks:", save}}, e.laterDataSteps(m)...)
		e.add("split", Broken, fmt.Sprintf("%s serves, although a restored cluster has taken its place: %s", m.name, sentence(m.Report.Split)),
			"The archive shows that cluster, which may have stopped since. If clients have used it, this one lacks their writes, and its fencing tokens are too low.",
			append(next, e.chooseOwnLine(m, "Only if the later cluster was a drill, stop it, and record that restores take this cluster. That ends the alarm"))...)
		return
	}
	next := []Step{
		{"Save a snapshot of each cluster, with only its own endpoints:", save},
		{Text: "Choose one cluster. " + rejoinLosers},
		{Text: raiseRevisions},
	}
	if m.archive() != nil {
		next = append(next, e.chooseOwnLine(m, "If you keep this cluster, and both have written to its archive, also record your choice there (docs/backup.md#choose-a-timeline)"))
	}
	e.add("split", Broken, fmt.Sprintf("%s knows of a second cluster that serves: %s", m.name, sentence(m.Report.Split)),
		"Both accept writes, and a lock can have a holder in each. Neither stops automatically.", next...)
}

// knowsNamesake reports whether the member has the alarm SPLIT only because of an unrelated cluster.
func (m *member) knowsNamesake() bool { return errtext.NamesNamesake(m.Report.GetSplit()) }

// namesakeAt reports whether a member of an unrelated cluster serves at the address of m. A restart there would hit
// that cluster.
func (c *cluster) namesakeAt(m *member) bool {
	foreign := m.Report == nil && c.answersForOther(m)
	return foreign && len(c.those((*member).knowsNamesake)) > 0
}

// namesake reports an alarm SPLIT for an unrelated cluster. save is the command that saves a snapshot of m.
func (e *exam) namesake(m *member, save string) {
	e.add("split", Broken, fmt.Sprintf("%s knows of a second cluster that serves: %s", m.name, sentence(m.Report.Split)),
		"Clients with the endpoints of both read and write different data, and a lock can have a holder in each. Neither stops automatically.",
		Step{Text: "Find out why that machine was set up again, before you stop or remove anything. " +
			"A removal ends the alarm even if clients still use both clusters (docs/backup.md#two-clusters-list-the-same-member)."},
		Step{"If one cluster was built to replace the other, save a snapshot of each, with only its own endpoints. " +
			"Then choose one, stop all members of the other, and run `coordd rejoin` on their machines:", save},
		Step{Text: "Only if they are separate services, keep both running. In the cluster that has lost the machine, " +
			"take its address out of all clients, load balancers and --join. Then remove that member, or move it to another address. " +
			"Give the command only endpoints of that cluster, because the name exists in both."})
}

// raiseRevisions is the advice for an operator who keeps the older side of a split brain.
const raiseRevisions = "If you choose a cluster from which the other was restored, and clients have used both, " +
	"its revisions and fencing tokens are too low. " +
	"To raise them, stop both, and run `coordd rebuild --use DIR` with its data first (docs/undo.md#undo-a-restore). " +
	"If it objects only that the cluster was rebuilt already, add --force."
