package founding

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/member"
)

// The founders end the sessions only if all of them would get the same data.
func TestAgreement(t *testing.T) {
	now := time.Unix(1_800_000_000, 7)
	own := seed{name: "position", rules: restored.SessionRules}
	for name, test := range map[string]struct {
		own   seed
		other *seed
		want  restored.Agreement
	}{
		"same release":     {own, &own, restored.Agreement{Position: "position", Time: now}},
		"release 0.8":      {own, &seed{name: "position"}, restored.Agreement{Position: "position"}},
		"release 0.4":      {own, nil, restored.Agreement{Position: "position"}},
		"later rules":      {own, &seed{name: "position", rules: own.rules + 1}, restored.Agreement{Position: "position"}},
		"empty archive":    {seed{rules: own.rules}, &seed{rules: own.rules}, restored.Agreement{}},
		"restored by hand": {seed{name: "state"}, &seed{name: "state"}, restored.Agreement{Position: "state"}},
	} {
		f := &founder{options: options{Seeded: true, Now: func() time.Time { return now }}, seed: test.own}
		f.state.ID = 1
		// A member's sight of itself has no seed.
		for id, s := range map[member.ID]*seed{1: nil, 2: test.other} {
			f.sights = append(f.sights, sight{answer: answer{Member: candidate{ID: id}, Seed: seedFrom(s.toWire())}})
		}
		members, _ := f.candidates()
		if got := restored.ParseAgreement(f.agreement(members)); got != test.want {
			t.Errorf("%s: the agreement is %q, want %q", name, got, test.want)
		}
		if problem := f.disagreement(); problem != "" {
			t.Errorf("%s: the founders wait, because %s", name, problem)
		}
	}
}
