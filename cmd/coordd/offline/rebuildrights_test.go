package offline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/recovery/rebuild"
)

func TestPrintedRights(t *testing.T) {
	plan := func(outcome rebuild.Outcome, deletedUsers int) *rebuild.Plan {
		p := &rebuild.Plan{Outcome: outcome}
		for i := range deletedUsers {
			name := fmt.Sprintf("u%03d\n", i)
			right := rebuild.Right{Kind: rebuild.DeletedUser, User: name, Text: name, Steps: []string{"step"}}
			p.Rights.Regained = append(p.Rights.Regained, right)
		}
		return p
	}
	none, waiting := plan(rebuild.Planned, 0), plan(rebuild.Planned, 0)
	waiting.Rights.AfterReplay = true
	undo := plan(rebuild.Planned, 1)
	undo.Rights.Restored = true
	for name, c := range map[string]struct {
		plan, shown *rebuild.Plan
		lines       int
		want        string
	}{
		"nothing":           {none, none, 0, ""},
		"short plan":        {plan(rebuild.Planned, 2), none, 3, ": step"},
		"undo":              {undo, none, 3, "only those that were revoked on purpose"},
		"its result":        {plan(rebuild.Done, 2), plan(rebuild.Planned, 2), 0, ""},
		"long plan":         {plan(rebuild.Planned, 100), none, 2, `"u002\n" and 97 more`},
		"its long result":   {plan(rebuild.Done, 100), plan(rebuild.Planned, 100), 101, "u099"},
		"before a replay":   {waiting, none, 1, "after the replay"},
		"replay with one":   {plan(rebuild.Planned, 1), waiting, 2, "COME BACK"},
		"replay without it": {plan(rebuild.Done, 0), waiting, 1, "no right"},
	} {
		w := new(cli.Lines)
		printRights(w, c.plan, c.shown)
		if text := w.String(); strings.Count(text, "\n") != c.lines || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %q", name, text)
		}
	}
}

func TestRejoinPrintsRights(t *testing.T) {
	p := &rebuild.RejoinPlan{}
	right := rebuild.Right{Kind: rebuild.DeletedUser, User: "al", Text: "al is back", Steps: []string{"step"}}
	p.Rights = rebuild.Rights{Regained: []rebuild.Right{right}, UnlistedIn: []string{"old"}}
	w := new(cli.Lines)
	for _, p.Outcome = range []rebuild.Outcome{rebuild.Planned, rebuild.Done} {
		rejoinView(p, nil, false).Simple(w)
	}
	preview := new(cli.Lines)
	p.Outcome = rebuild.Planned
	rejoinView(p, nil, true).Simple(preview)
	for _, text := range []string{w.String(), preview.String()} {
		if strings.Count(text, "al is back: step") != 1 || strings.Count(text, "backup open old") != 1 {
			t.Errorf("got %q", text)
		}
	}
}
