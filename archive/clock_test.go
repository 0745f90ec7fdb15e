package archive

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// A restored cluster has begun with a wrong clock, which was then corrected. No time may lead to the other cluster.
func TestTimeAfterARestoreWithAWrongClock(t *testing.T) {
	const years = 8 * 365 * 24 * time.Hour
	for name, x := range map[string]struct {
		shift time.Duration
		index uint64 // of the time that the wrong clock hides
	}{
		"ahead":  {years, 55},
		"behind": {-years, 15},
	} {
		t.Run(name, func(t *testing.T) {
			old := newSide(t)
			old.logs(1, 20)
			old.snapshot(2)
			restored := old
			restored.origin, restored.parent, restored.shift = 8, old.origin, x.shift
			must.OK(t, old.a.NoteBeginning(t.Context(), Beginning{Origin: restored.origin, Parent: old.origin}))
			restored.logs(30, 40)
			restored.snapshot(31)
			restored.shift = 0
			restored.logs(40, 60)

			at, owner := old.time(x.index).Add(5*time.Second), old
			if x.index > 20 {
				owner = restored
			}
			_, err := old.choose(Target{At: at})
			wantError(t, err, "a clock was changed", fmt.Sprint("--position ", old.at(20)), fmt.Sprint("--position ", restored.at(60)))
			if p, err := old.choose(Target{At: at, Position: owner.at(x.index)}); err != nil || p.Until != x.index {
				t.Errorf("with a position: got the entries up to %d (%v)", p.Until, err)
			}
			restored.want(Target{}, 31, 60)
		})
	}
}
