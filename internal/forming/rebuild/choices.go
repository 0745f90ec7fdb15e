package rebuild

// This file describes the sources among which the operator must choose. It does no I/O.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/base/spelling"
)

// maxTimelines is the number of timelines of an archive that a refusal lists. These are the latest ones.
const maxTimelines = 8

// waysAround returns the next steps for a source with a problem. newest has the best usable sources.
func waysAround(s *Source, newest, all []*Source) keytext.Layout {
	var steps []string
	switch {
	case len(s.timelines) > 0:
		latest := s.timelines[max(len(s.timelines)-maxTimelines, 0):]
		steps = append(steps,
			"Choose a state of the archive, and give up the writes that it lacks:"+string(listChoices(latest, all)),
			fmt.Sprintf("`coordd backup open %s` shows the keys of each", keytext.WithFlags(s.Path, "--position", "POSITION")))
	case s.needsBase():
		steps = append(steps, fmt.Sprintf("Its WAL is intact, so all its writes can be kept. That takes intact data of this "+
			"cluster that reach entry %d: copy the directory of another member or a snapshot to this machine, and add --from. "+
			"An archive also serves, with --backup-url and any --identity-file", s.wal[0].GetIndex()))
	case s.Kind == Directory:
		steps = append(steps, "If another machine has intact data, run the command there, or name a copy of them with --from")
	default:
		steps = append(steps, "Fix that, and repeat the command")
	}
	if len(newest) > 0 {
		steps = append(steps, fmt.Sprintf("To give up all writes that only this %s has, choose another source:%s",
			s.Kind, listChoices(newest, all)))
	}
	switch {
	case s.Kind == Archive || s.members == nil || s.unopened:
	case s.damage != nil:
		steps = append(steps, "As a last resort, "+s.option()+" takes the damaged values for correct")
	case s.keyless:
		steps = append(steps, s.option()+" would give an EMPTY cluster, because that data file has no keys")
	default:
		steps = append(steps, "To take its data file without the WAL, add "+s.option())
	}
	return keytext.Layout(strings.Join(steps, ".\n"))
}

// listChoices returns the flag and a description of each choice, on lines of their own.
func listChoices(choices, all []*Source) keytext.Layout {
	var text string
	for _, s := range choices {
		text += keytext.Sprintf("\n  %s\n      %s", s.option(), strings.Join(s.traits(all), ", "))
	}
	return keytext.Layout(text)
}

// traits returns what tells s from the other sources, of which the first is the member's directory.
func (s *Source) traits(all []*Source) []string {
	var traits []string
	if slices.ContainsFunc(all, func(other *Source) bool { return !other.Empty && !sameCluster(s, other) }) {
		traits = s.relations(all)
	}
	if s.Base != nil {
		traits = append(traits, fmt.Sprintf("its WAL replayed onto %v", s.Base))
	}
	traits = append(traits, fmt.Sprintf("up to entry %d", s.Index))
	if !s.Time.IsZero() {
		traits = append(traits, "last changed "+timeText(s.Time))
	}
	return traits
}

// relations describes how the cluster of s is related to the others.
func (s *Source) relations(all []*Source) (traits []string) {
	if sameCluster(s, all[0]) {
		traits = append(traits, "the current cluster of this member")
	}
	for _, other := range all {
		made := other.record.Predecessor.GetRebuild()
		when := timeText(time.UnixMilli(made.GetUnixMs()))
		switch {
		case made != nil && other.succeeds(s):
			return append(traits, "the data from BEFORE the rebuild of "+when)
		case made != nil && sameCluster(s, other):
			return append(traits, "made by the rebuild of "+when)
		case slices.ContainsFunc(other.timelines, func(t *Source) bool { return t.beganEmpty && sameCluster(s, t) }):
			return append(traits, "has BEGUN WITHOUT the data of the earlier cluster")
		}
	}
	return append(traits, fmt.Sprintf("origin %016x", s.Origin))
}

func timeText(t time.Time) string { return t.Local().Format(spelling.TimeLayout) }
