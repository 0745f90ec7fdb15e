package doctor

import (
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestAutomaticRestoreWithAWrongClock(t *testing.T) {
	const year = 365 * day
	// The ages are those that the stored times have by the corrected clock.
	for name, c := range map[string]struct {
		restore, state, uptime time.Duration
		reported               bool
	}{
		"behind":                {year, time.Hour, time.Hour, true},
		"behind, long ago":      {year, 5 * day, time.Hour, false},
		"ahead":                 {-year, time.Hour, time.Hour, true},
		"ahead, long ago":       {-year, 5 * day, 5 * day, false},
		"state ahead":           {time.Hour, -year, time.Hour, true},
		"state ahead, long ago": {5 * day, -year, time.Hour, false},
	} {
		d := healthy(3)
		r := d.Members[1].Report
		r.UptimeMs = c.uptime.Milliseconds()
		r.AutomaticRestore = &coorddpb.AutomaticRestore{
			UnixMs: now - c.restore.Milliseconds(), StateUnixMs: now - c.state.Milliseconds(), Position: "P",
		}
		if got := Summarize(d).Restore != nil; got != c.reported {
			t.Errorf("%s: reported is %t", name, got)
		}
	}
}
