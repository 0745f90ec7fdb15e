package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/mvcc/timeline"
	"github.com/coordd/coordd/recovery/rebuild"
)

func TestWarningOfTheClock(t *testing.T) {
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]string{
		-3000 * day:       "is before the stored time",
		-time.Hour:        "is before the stored time",
		-10 * time.Second: "",
		20 * day:          "",
		3000 * day:        "is long after the stored time",
	} {
		stored, d := time.Now().Add(-age), datadir.Dir{Root: t.TempDir()}
		must.OK(t, os.MkdirAll(filepath.Dir(d.Data()), 0o700))
		b := must.Get(backend.Open(d.Data(), backend.Options{}))(t)
		must.Get(timeline.Open(b))(t).Mark(2, stored.UnixMilli())
		must.OK(t, b.Commit(backend.Position{Index: 1, Term: 1}, true))
		must.OK(t, b.Close())
		for source, warn := range map[string]func(*cobra.Command){
			"data": func(cmd *cobra.Command) { warnOfClockInData(cmd, d) },
			"plan": func(cmd *cobra.Command) {
				warnOfClockInSources(cmd, &rebuild.Plan{Sources: []*rebuild.Source{{Time: stored.Add(-100 * day)}, {Time: stored}, {}}})
			},
		} {
			cmd, out := new(cobra.Command), new(strings.Builder)
			cmd.SetContext(t.Context())
			cmd.SetErr(out)
			warn(cmd)
			warn(cmd)
			if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "Warning") != min(len(want), 1) {
				t.Errorf("%s of %v ago: got %q, want %q", source, age, got, want)
			}
			if got := out.String(); strings.Contains(got, "again") {
				t.Errorf("the advice gives up the writes of a member that has served: %q", got)
			}
		}
	}
}
