package offline

// This file prints the plan and the result of a rebuild.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/cmd/coordd/internal/output"
	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/forming/rebuild"
)

// rebuildView prints a plan before the question, and what is new afterwards.
type rebuildView struct {
	flags *rebuildFlags
	// shown is a copy of the printed plan, or nil.
	shown *rebuild.Plan
}

func (v *rebuildView) of(p *rebuild.Plan, err error) output.View {
	return output.View{
		JSON: struct {
			*rebuild.Plan
			Refusal rebuild.Guard `json:"refusal,omitempty"`
		}{p, refusalOf(err)},
		Simple: func(w *output.Lines) {
			switch {
			case p.Outcome == rebuild.Skipped:
				w.Line("Nothing was changed: this is %s, and not %s. When the rebuilt member serves, run `coordd rejoin` here.",
					p.Name, v.flags.options.On)
			case p.Outcome != rebuild.Planned:
				v.result(w, p)
			case v.shown != nil && err == nil:
				v.warnings(w, p)
			case v.shown == nil && len(p.Sources) > 0:
				v.flags.warnOfDefaults(w, p.PeerURLs)
				v.sources(w, p, err)
				if o := v.flags.options; err != nil && (p.Preview || !o.Target.At.IsZero() || o.Target.Revision != 0) {
					w.Line("To bring back only some keys, without an outage or the loss of later writes, see `coordd revert --help`.\n")
				}
				if err == nil || p.Preview {
					v.plan(w, p)
				}
			}
		},
	}
}

func (v *rebuildView) sources(w *output.Lines, p *rebuild.Plan, refusal error) {
	w.Line("Sources on %s:", p.Name)
	for _, s := range p.Sources {
		w.Line("  %-9s  %s", s.Kind, s.Path)
		w.Line("             %s", describeSource(s, refusal))
	}
	if v.flags.options.Archive == nil {
		w.Line("  No archive is known. If the cluster has one, it may be newer: add --backup-url.")
	}
	for _, path := range p.KeptBefore {
		w.Line("  Not compared, unless --from names it: %s", path)
	}
	w.Line("")
}

// describeSource returns what is known of a source. It does not repeat the text of a refusal, which may be nil.
func describeSource(s *rebuild.Source, refusal error) string {
	if s.Empty {
		return "no data"
	}
	var parts []string
	add := func(known bool, format string, args ...any) {
		if known {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(s.Origin != 0, "origin %016x", s.Origin)
	add(s.Index != 0, "entry %d", s.Index)
	add(s.Term != 0, "term %d", s.Term)
	add(s.Revision > 1, "revision %d or later", s.Revision)
	add(!s.Time.IsZero(), "changed %s", s.Time.Local().Format(spelling.TimeLayout))
	add(s.Running, "in use and not verified")
	problem := s.Problem
	if r, ok := errors.AsType[*rebuild.Refusal](refusal); ok && r.Source == s {
		problem = "see the error"
	}
	add(s.Problem != "", "PROBLEM: %s", problem)
	return strings.Join(parts, ", ")
}

func (v *rebuildView) plan(w *output.Lines, p *rebuild.Plan) {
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
	w.Line("  Take %v, %s.", p.Chosen, why)
	if p.Chosen.Base != nil {
		w.Line("  Its data file is damaged, so replay its intact WAL onto %v.", p.Chosen.Base)
	}
	if cmp.Or(p.Chosen.Base, p.Chosen).Kind == rebuild.Archive {
		w.Line("  The archive is not verified yet. The rebuild does that, and changes nothing if it finds damage.")
	}
	w.Line("  Make %s at %s the only member of a new cluster.", p.Name, strings.Join(p.PeerURLs, ","))
	w.Line("  %s", sessionStep(v.flags.options.KeepLeases))
	if len(p.Kept) > 0 {
		w.Line("  Keep the old files in %s.", strings.Join(p.Kept, " and "))
	}
	w.Line("")
	v.warnings(w, p)
	printClaims(w, p.Sessions)
	if o := v.flags.options; len(p.Unseen) > 0 && o.Undo {
		w.Line("Their kept files may have later writes. If so, `coordd rejoin` refuses there.")
	} else if len(p.Unseen) > 0 && o.Use == "" && o.Target == (archive.Target{}) {
		w.Line("If a stopped one still has its files, even damaged ones, first copy its directory here, and add --from.")
	}
	w.Line("Writes that no source shows may be lost, too. If a lost write has revoked credentials, they are valid again.")
	w.Line("If it has granted a lock, that lock can get a second holder.")
	w.Line("Stop lock holders that do not use fencing tokens before you start the member.")
	if v.flags.dryRun {
		w.Line("\nNothing was changed. To go on, stop all members, and repeat the command here without --dry-run "+
			"(in a script: --yes --on %s).", keytext.Command(p.Name))
	}
}

// warnings prints the lists of losses and overridden refusals that differ from those printed before.
func (v *rebuildView) warnings(w *output.Lines, p *rebuild.Plan) {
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
	printRights(w, p, before)
	list("The data of these members were not seen, and may be newer:", p.Unseen, before.Unseen)
}

func (v *rebuildView) result(w *output.Lines, p *rebuild.Plan) {
	v.warnings(w, p)
	if p.Outcome == rebuild.AlreadyDone {
		w.Line("Nothing was changed, because an earlier run has finished.")
	}
	w.Line("\nRebuilt %s from %v, with the keys of revision %d.", p.DataDir, p.Chosen, p.Chosen.Revision)
	if len(p.Kept) > 0 {
		w.Line("The old files are in %s. Keep them for `coordd rebuild --undo`.", strings.Join(p.Kept, " and "))
	}
	if len(p.Writes) > 0 {
		if own := p.Sources[0]; len(p.Kept) > 0 && own.Problem == "" && !own.Empty && own.Path != p.Chosen.Path {
			printCopyBack(w, p.Kept[0])
		}
		w.Line("Other machines may have writes that the new cluster lacks. There, `coordd rejoin` says how to copy them back.")
	}
	printEnded(w, p.Sessions)
	w.Line("Next: start this member with its usual settings (with the packages: systemctl start coordd).")
	if p.Alarmed {
		w.Line("It refuses requests, because a client has raised the alarm CORRUPT. Run `coordd alarm disarm` after its start.")
	}
	if len(p.Others) > 0 || p.Voters > 1 {
		w.Line("Then, on each other machine or its replacement: stop the member, run `coordd rejoin`, and start the member.")
		w.Line("An empty machine whose settings lack this member also needs --endpoints, with this member's client address.")
	}
	for _, other := range p.Others {
		w.Line("  %s", other)
	}
}

// printCopyBack names the command that brings back keys that only the kept files have.
func printCopyBack(w *output.Lines, kept string) {
	w.Line("When the cluster serves, this lists the keys that only the old files have, and offers to copy them back:")
	w.Line("  coordd revert '' --prefix --only-missing --from-snapshot %s", keytext.Command(kept))
	w.Line("Add your usual --endpoints and credentials. The list includes keys that were deleted on purpose.")
	w.Line("It copies no deletions, users, roles, quotas or leases. To look at those:")
	w.Line("  coordd backup open %s", keytext.Operands(kept))
}
