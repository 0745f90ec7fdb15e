package offline

// This file prints the sources of a rebuild.

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/recovery/rebuild"
)

// listedPaths is the number of files that a plan names in a list of those that are no sources.
const listedPaths = 2

// printSources prints the sources, the superseded ones last, and what was not compared with them. refusal may be nil.
func printSources(w *cli.Lines, p *rebuild.Plan, o rebuild.Options, refusal error) {
	if p.NameUnknown {
		w.Line("Sources:")
	} else {
		w.Line("Sources on %s:", p.Name)
	}
	for _, superseded := range []bool{false, true} {
		for _, s := range p.Sources {
			if s.Description.Superseded == superseded {
				printSource(w, s, p.Chosen, refusal)
			}
		}
	}
	if o.Archive == nil && o.BackupDir == "" {
		w.Line("  No backups are known, but they may be newer. If there are any, add --backup-url or --backup-dir.")
	} else if o.Archive == nil {
		w.Line("  No archive is known. If the cluster has one, it may be newer: add --backup-url.")
	}
	if older := slices.Concat(p.KeptBefore, p.PassedOver.Replaced); len(older) > 0 {
		w.Filled("  ", "    ", sentence("Not compared, unless --from names them:", somePaths(older))...)
	}
	// They help only if the chosen source is refused, or if the cluster still serves.
	if older := p.PassedOver.Older; len(older) > 0 && refusal != nil && p.Chosen != nil {
		w.Filled("  ", "    ", sentence("Older snapshots for --use:", somePaths(older))...)
	}
	if others := p.PassedOver.Neighbours; len(others) > 0 {
		w.Filled("  ", "    ", fmt.Sprintf("The snapshots of %s", english.Plural(len(others), "other cluster", "")),
			fmt.Sprintf("in %s do not count.", filepath.Dir(others[0])))
	}
	if unreadable := p.PassedOver.Unreadable; len(unreadable) > 0 {
		w.Filled("  ", "    ", sentence("Unreadable, and so not compared:", somePaths(unreadable))...)
	}
}

// takesNewest reports whether the command is left to find the newest source, or the newest snapshot.
func takesNewest(o rebuild.Options) bool { return o.Use == "" || o.Use == string(rebuild.Snapshot) }

// printSource prints one source, in full only if it matters for the decision. It does not repeat what the refusal
// describes: the choices if nothing is chosen, or the problem of a source.
func printSource(w *cli.Lines, s, chosen *rebuild.Source, refusal error) {
	const indent = "    "
	d := s.Description
	switch {
	case chosen != nil && chosen.Kind == s.Kind && chosen.Path == s.Path, s.Problem != "":
	case d.Superseded:
		d = rebuild.Description{Relation: d.Rank}
	case chosen == nil && rebuild.ListsChoices(refusal):
		d = rebuild.Description{Relation: "see below"}
	}
	head := fmt.Sprintf("%-9s  %s", s.Kind, s.Path)
	if d.Relation != "" {
		w.Filled("  ", indent, append([]string{head + ":"}, strings.SplitAfter(d.Relation, ", ")...)...)
	} else {
		w.Line("  %s", head)
	}
	if d.Contents != "" {
		w.Line("%s%s", indent, d.Contents)
	}
	if r, ok := errors.AsType[*rebuild.Refusal](refusal); ok && r.Source == s {
		w.Line("%sPROBLEM: see the error", indent)
	} else if s.Problem != "" && !s.Empty {
		w.Line("%sPROBLEM: %s", indent, s.Problem)
	}
}

// somePaths returns the last paths of a list, and the number of the others.
func somePaths(paths []string) []string {
	more := len(paths) - listedPaths
	if more <= 0 {
		return paths
	}
	return append(slices.Clone(paths[more:]), fmt.Sprint(more, " more, which -w json lists"))
}
