//go:build unix

package rebuild

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// The warning of a wrong clock tells the operator to correct it, and to rebuild again.
func TestRepeatedRebuildAfterAWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		first, second time.Duration
		want          Outcome
	}{
		"right":        {0, time.Hour, AlreadyDone},
		"old data":     {year, year + time.Hour, AlreadyDone},
		"hours ahead":  {3 * time.Hour, 0, Done},
		"hours behind": {-3 * time.Hour, 0, Done},
		"years ahead":  {8 * year, 0, Done},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := stoppedMember(t)
			putEmbedded(t, d)
			early := filepath.Join(t.TempDir(), "early")
			must.OK(t, os.CopyFS(early, os.DirFS(d.Root)))
			putEmbedded(t, d)
			rebuild := func(offset time.Duration) Outcome {
				m := machineAt(d, nil)
				m.Now = func() time.Time { return time.Now().Add(offset) }
				return must.Get(Rebuild(t.Context(), m, Options{Use: early}))(t).Outcome
			}
			rebuild(c.first)
			if got := rebuild(c.second); got != c.want {
				t.Errorf("the outcome of the second command is %s, want %s", got, c.want)
			}
			if got := rebuild(c.second); got != AlreadyDone {
				t.Errorf("the outcome of the third command is %s", got)
			}
		})
	}
}
