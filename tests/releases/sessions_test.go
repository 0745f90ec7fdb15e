package releases

import (
	"slices"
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

// Each initial member builds its own data, and 0.8.0 cannot end the sessions. So all must keep them, and the others
// warn.
func TestAutomaticRestoreKeepsLeasesBesideOldMember(t *testing.T) {
	t.Parallel()
	old := releases[slices.IndexFunc(releases, func(r *release) bool { return r.number == "0.8.0" })]
	s := programs.New(t, programs.Config{Disaster: programs.AutomaticRestore, TTL: programs.LongTTL, LastMember: old.programIfBuilt(t)})
	s.Play(t)
	for _, m := range s.Cluster.Members[:2] {
		awaitLog(t, m, "the restore keeps the sessions")
	}
	s.AwaitOverlap(t)
	s.SameHash(t)
}
