package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCondense(t *testing.T) {
	f := func(check string, severity Severity, seen, step string) Finding {
		return NewFinding(check, severity, seen, "means", Step{Text: step})
	}
	lost := f("quorum-lost", Broken, "lost", "")
	archive1, archive2 := f("archive-fails", Urgent, "m1", "fix"), f("archive-fails", Urgent, "m2", "fix")
	clocks := f("clocks-differ", Advice, "clocks", "")
	for want, findings := range map[string][]Finding{
		"archive-fails[m1 m2] clocks-differ[clocks]":                {archive1, archive2, archive1, clocks},
		"quorum-lost[lost] +archive-fails +clocks-differ":           {lost, archive1, archive2, clocks},
		"no-leader[none] clocks-differ[clocks] +archive-fails":      {f("no-leader", Broken, "none", ""), archive1, clocks},
		"quorum-lost[lost] disk-full[full] secrets-differ[secrets]": {lost, f("disk-full", Broken, "full", ""), f("secrets-differ", Urgent, "secrets", "")},
		"quorum-lost[lost] place-contested[rival]":                  {lost, f("place-contested", Urgent, "rival", "")},
		"member-down[m2] member-down[m3]":                           {f("member-down", Broken, "m2", "start m2"), f("member-down", Broken, "m3", "start m3")},
		"member-down[voter] member-down[replica]":                   {f("member-down", Broken, "voter", ""), f("member-down", Urgent, "replica", "")},
	} {
		d := Condense(findings)
		var got []string
		for _, m := range d.Shown {
			got = append(got, fmt.Sprint(m.Check, m.AllSeen))
		}
		for _, folded := range d.Folded {
			got = append(got, "+"+folded.Check)
		}
		if strings.Join(got, " ") != want || (len(d.Folded) > 0) != slices.Equal(d.Causes, []string{findings[0].Check}) {
			t.Errorf("got %q for the causes %q, want %q", got, d.Causes, want)
		}
	}
}
