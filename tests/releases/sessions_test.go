package releases

import (
	"testing"

	"github.com/coordd/coordd/tests/internal/programs"
)

// A member of the previous release rejoins a cluster whose rebuild has ended the sessions, and expires them as the
// others do.
func TestPreviousRejoinsAfterSessionsEnded(t *testing.T) {
	t.Parallel()
	s := programs.New(t, programs.Config{Disaster: programs.LostQuorum, TTL: programs.ShortTTL, LastMember: previous.program(t)})
	s.Play(t)
	s.AwaitResumed(t)
	s.SameHash(t)
}

// Each initial member of an automatic restore builds its own data, so both releases must end the same sessions.
func TestAutomaticRestoreBesidePrevious(t *testing.T) {
	t.Parallel()
	s := programs.New(t, programs.Config{Disaster: programs.AutomaticRestore, TTL: programs.ShortTTL, LastMember: previous.program(t)})
	s.Play(t)
	s.AwaitResumed(t)
	s.SameHash(t)
}
