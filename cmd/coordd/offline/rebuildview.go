package offline

// This file prints the plan and the result of a rebuild. Each should fit one screen, so what is true of every rebuild
// belongs in the help.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/spelling"
	"github.com/coordd/coordd/recovery/rebuild"
)

// rebuildView prints a plan before the question, and what is new afterwards.
type rebuildView struct {
	flags *rebuildFlags
	// shown is a copy of the printed plan, or nil.
	shown *rebuild.Plan
}

func (v *rebuildView) of(p *rebuild.Plan, err error) cli.View {
	return cli.View{
		JSON: struct {
			*rebuild.Plan
			Refusal rebuild.Rule `json:"refusal,omitempty"`
		}{p, refusalOf(err)},
		Simple: func(w *cli.Lines) {
			switch {
			case p.Outcome == rebuild.Skipped:
				w.Line("Nothing was changed: this is %s, and not %s. When the rebuilt member serves, run `coordd rejoin` here.",
					p.Name, v.flags.options.On)
				w.Line("Only if this is the one machine that is to rebuild, give --on %s.", keytext.Command(p.Name))
			case p.Outcome != rebuild.Planned:
				v.result(w, p)
			case v.shown != nil && err == nil:
				v.warnings(w, p)
			case v.shown == nil && len(p.Sources) > 0:
				v.flags.warnOfDefaults(w, p.PeerURLs)
				printSources(w, p, v.flags.options, err)
				if o := v.flags.options; err != nil && (p.Preview || !o.Target.At.IsZero() || o.Target.Revision != 0) {
					w.Line("To bring back only some keys, with no outage and no lost writes, see `coordd revert --help`.")
				}
				if err == nil || p.Preview {
					v.plan(w, p)
				}
			}
		},
	}
}

func (v *rebuildView) plan(w *cli.Lines, p *rebuild.Plan) {
	why := "which has the newest data that this machine can see"
	switch o := v.flags.options; {
	case !o.Target.At.IsZero():
		why = "as of " + o.Target.At.Local().Format(spelling.TimeLayout)
	case o.Target.Revision != 0:
		why = fmt.Sprint("at revision ", o.Target.Revision)
	case o.Target != archive.Target{}:
		why = fmt.Sprint("at position ", o.Target.Position)
	case o.Use != "":
		why = "as you have chosen"
	case o.Undo:
		why = "which has the newest data from before the last rebuild"
	}
	w.Line("Plan:")
	w.Filled("  ", "  ", fmt.Sprintf("Take %v,", p.Chosen), why+".")
	if p.Chosen.Base != nil {
		w.Filled("  ", "  ", "Its data file is damaged,", fmt.Sprintf("so replay its intact WAL onto %v.", p.Chosen.Base))
	}
	if cmp.Or(p.Chosen.Base, p.Chosen).Kind == rebuild.Archive {
		w.Line("  The archive is not verified yet. If the rebuild finds damage, it changes nothing.")
	}
	if p.LittleSpace {
		w.Line("  The disk may be too small for the writes since the archive's snapshot. Make room on it first.")
	}
	who := p.Name
	if p.NameUnknown {
		who = "this member"
	}
	if len(p.PeerURLs) > 0 {
		who += " at " + strings.Join(p.PeerURLs, ",")
	}
	w.Filled("  ", "  ", fmt.Sprintf("Make %s the only member of a new cluster.", who), sessionStep(v.flags.options.KeepLeases))
	if p.Copy {
		w.Line("  That cluster is a copy for staging or tests, which does not replace its source.")
	}
	printKept(w, p, "  ")
	if p.OnSource {
		w.Line("WARNING: this machine has a member of the copied cluster, and the copy takes its address.")
		w.Line("Clients of that cluster would then read and write the copy. Unless this machine is retired, use another one.")
	}
	v.warnings(w, p)
	if o := v.flags.options; len(p.Unseen) > 0 && o.Undo {
		w.Line("Their kept files may have later writes. If so, `coordd rejoin` refuses there.")
	} else if len(p.Unseen) > 0 && o.Use == "" && o.Target == (archive.Target{}) {
		w.Line("If a stopped one has its files, even damaged ones, first copy its directory here, and add --from.")
	}
	// The snapshot may be of an abandoned rebuild, which lists no other member.
	if p.Chosen.Kind == rebuild.Snapshot && (len(p.Unseen) > 0 || takesNewest(v.flags.options)) {
		w.Line("Another machine may have a newer snapshot. For the newest data, compare the plans of all machines.")
	}
	printClaims(w, p.Sessions)
	w.Line("Stop lock holders that do not use fencing tokens: a lock from a lost write can get a second holder.")
	if v.flags.dryRun {
		v.afterDryRun(w, p)
	}
}

// afterDryRun prints the next step after a preview.
func (v *rebuildView) afterDryRun(w *cli.Lines, p *rebuild.Plan) {
	if p.IgnoresOrders {
		w.Line("There is no order for containers, because this directory has etcd's files, data of release 0.1,")
		w.Line("or restored data that have never had a leader. The member would serve those despite any order.")
	} else if v.flags.unlikeStart {
		w.Line("There is no order for containers, because a member's start does not unpack files, and takes its")
		w.Line("archive, --backup-dir and number of voters from its settings. For an order, unpack the source,")
		w.Line("and omit the flags that differ from these settings.")
	}
	name := keytext.Command(p.Name)
	if p.NameUnknown {
		name = "and the member's name"
	}
	w.Line("Nothing was changed. To go on, stop all members, and repeat the command here without --dry-run")
	if p.Order == "" {
		w.Line("(in a script: --yes --on %s).", name)
		return
	}
	w.Line("(in a script: --yes --on %s). In containers, restart all members with this order in --rebuild:", name)
	w.Line("  %s", p.Order)
}

// sentence returns the parts of a sentence that ends with a list.
func sentence(beginning string, items []string) []string {
	parts := []string{beginning}
	for i, item := range items {
		switch len(items) - i {
		case 1:
			parts = append(parts, item+".")
		case 2:
			parts = append(parts, item, "and")
		default:
			parts = append(parts, item+",")
		}
	}
	return parts
}

// warnings prints the lists of losses and overridden refusals that differ from those printed before.
func (v *rebuildView) warnings(w *cli.Lines, p *rebuild.Plan) {
	before := cmp.Or(v.shown, new(rebuild.Plan))
	v.shown = new(*p)
	list := func(title string, items, shown []string) {
		if len(items) == 0 || slices.Equal(items, shown) {
			return
		}
		w.Line("%s", title)
		for _, item := range items {
			w.Line("  %s", item)
		}
	}
	list("--force overrides these reasons to refuse:", p.Overridden, before.Overridden)
	list("That gives up another cluster:", p.Sides, before.Sides)
	list("These members still run. Stop them before you start the new one:", p.Running, before.Running)
	list("The new cluster LACKS:", p.Writes, before.Writes)
	if len(p.Unjoined) > 0 && !slices.Equal(p.Unjoined, before.Unjoined) {
		w.Filled("", "  ", sentence("WARNING: the new cluster does not know the voters that had not joined the old one:", p.Unjoined)...)
		w.Line("If they are to join it, run `coordd rejoin --endpoints` with this member's client address on their machines")
		w.Line("BEFORE you start them. Otherwise they could bootstrap an empty cluster.")
	}
	printRights(w, p, before)
	// The replay of an archive only adds the names of those that the plan has warned of.
	if len(p.Unseen) > 0 && len(before.Unseen) == 0 {
		w.Filled("", "  ", sentence("The data of these members were not seen, and may be newer:", p.Unseen)...)
	}
}

// result prints what the plan has not shown, and then the next steps.
func (v *rebuildView) result(w *cli.Lines, p *rebuild.Plan) {
	if v.shown == nil {
		printKept(w, p, "")
	}
	v.warnings(w, p)
	printClaims(w, p.Sessions)
	if p.Outcome == rebuild.AlreadyDone {
		w.Line("Nothing was changed, because an earlier run has finished.")
	}
	if p.Unread {
		w.Line("This run has not read the sources. If they now have other data, choose them with other flags,")
		w.Line("such as --use with a new path. That rebuilds again.")
	}
	w.Line("")
	w.Filled("", "", fmt.Sprintf("Rebuilt %s from %v,", p.DataDir, p.Chosen),
		fmt.Sprintf("with the keys of revision %d.", p.Chosen.Revision))
	printEnded(w, p.Sessions)
	steps := [][]string{{startStep}}
	if p.Alarmed {
		steps = append(steps, []string{"Run `coordd alarm disarm`, because a client has raised the alarm CORRUPT."})
	}
	if len(p.Others) > 0 || p.Voters > 1 {
		steps = append(steps, []string{
			"On each other machine or its replacement, stop the member, run `coordd rejoin`, and start it.",
			"If an empty machine's settings lack this member, add its client address as --endpoints.",
		})
	}
	if len(p.Writes) > 0 && hasKeysToCopy(p) {
		steps = append(steps, copyBackStep(p.Replaced, p.WALDir))
	}
	printSteps(w, steps)
}

const startStep = "Start this member with its usual settings (with the packages: systemctl start coordd)."

// printSteps prints the next steps, each of which has one or more lines.
func printSteps(w *cli.Lines, steps [][]string) {
	if len(steps) == 1 {
		w.Line("Next: %s", steps[0][0])
		return
	}
	w.Line("Next:")
	for i, lines := range steps {
		w.Line("  %d. %s", i+1, lines[0])
		for _, line := range lines[1:] {
			w.Line("     %s", line)
		}
	}
}

// printKept names the old files. After a rebuild over an unused result, an undo needs those of the first command.
func printKept(w *cli.Lines, p *rebuild.Plan, indent string) {
	const keep = "Keep the old files for --undo in"
	if len(p.Kept) > 0 && p.Kept[0] == p.Replaced {
		w.Filled(indent, indent, sentence(keep, p.Kept)...)
		return
	}
	if p.Replaced != "" {
		w.Filled(indent, indent, keep, p.Replaced+".")
	}
	if len(p.Kept) > 0 {
		w.Filled(indent, indent, sentence("Keep the unused files in", p.Kept)...)
	}
}

// hasKeysToCopy reports whether the old files of this machine are intact, and were not the source.
func hasKeysToCopy(p *rebuild.Plan) bool {
	// They were a source under their present name if an earlier command has set them aside.
	i := slices.IndexFunc(p.Sources, func(s *rebuild.Source) bool { return s.Path == p.Replaced })
	old := p.Sources[max(i, 0)]
	return p.Replaced != "" && old.Problem == "" && !old.Empty && old.Path != p.Chosen.Path
}

// copyBackStep returns the step that brings back keys that only the kept files have. walDir is the member's separate
// directory for the WAL, or empty.
func copyBackStep(kept, walDir string) []string {
	return []string{
		"To list the keys that the cluster lacks, and copy them back, run with your usual --endpoints:",
		"  coordd revert '' --prefix --only-missing --from-snapshot " + keytext.Command(kept) + walDirFlag(walDir),
		"That includes keys that were deleted on purpose, and no deletions, users, quotas or leases.",
	}
}

// walDirFlag returns the end of a command that reads a member's files, if the member has a separate WAL.
func walDirFlag(dir string) string {
	if dir == "" {
		return ""
	}
	return " --wal-dir " + keytext.Command(dir)
}
