package founding

import (
	"testing"
	"time"

	"github.com/coordd/coordd/cluster/restored"
)

// The founders end the sessions of an archive. Those of data that a command has restored have ended already.
func TestAgreement(t *testing.T) {
	now := time.Unix(1_800_000_000, 7)
	for name, want := range map[string]restored.Agreement{
		"archive":          {Position: "position", Time: now},
		"empty archive":    {},
		"restored by hand": {Position: restored.SeedPrefix + "state"},
	} {
		f := &founder{options: options{Now: func() time.Time { return now }}, seed: seed{name: want.Position}}
		if got := restored.ParseAgreement(f.agreement()); got != want {
			t.Errorf("%s: the agreement is %q, want %q", name, got, want)
		}
	}
}

// A founder of release 0.9.0 ends the sessions only if all others name its rules.
func TestSeedNamesTheSessionRules(t *testing.T) {
	if got := (&seed{name: "position"}).toWire().SessionRules; got != 1 {
		t.Errorf("the answer has the rules %d", got)
	}
}
