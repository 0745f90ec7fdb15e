package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/archive"
)

const day = 24 * time.Hour

// weekly returns a look with a retention of a week. The times are days, and the indexes count from 1.
func weekly(now int, proven uint64, snapshots ...int) expiry {
	const retention, tolerance = 7 * day, 7 * day / 20
	date := func(days int) time.Time { return time.Date(2027, 1, days, 0, 0, 0, 0, time.UTC) }
	e := expiry{now: date(now), cutoff: date(now).Add(-retention - tolerance), pause: retention + 2*tolerance, proven: proven}
	for i, days := range snapshots {
		e.snapshots = append(e.snapshots, archive.Snapshot{At: archive.Position{Index: uint64(i + 1)}, UnixMs: date(days).UnixMilli()})
	}
	return e
}

func confirmed() bool { return true }

func TestChoiceOfOldSnapshots(t *testing.T) {
	const epoch = -57 * 365
	week := []int{1, 2, 3, 4, 5, 6, 7, 8, 9}
	for name, x := range map[string]struct {
		expiry
		keep  uint64 // 0 = nothing is deleted
		doubt string
	}{
		"a right clock":                {weekly(10, 0, week...), 2, ""},
		"six days ahead":               {weekly(15, 0, week...), 3, "long after"},
		"off for six days, and proven": {weekly(15, 7, week...), 7, ""},
		"years ahead":                  {weekly(3000, 0, week...), 0, "long after"},
		"idle, with nothing to delete": {weekly(9, 0, 1), 0, ""},
		"a write after an idle month":  {weekly(31, 0, 1, 30), 0, ""},
		"idle, and in 1970":            {weekly(epoch, 5, 1), 0, "before"},
		"a snapshot of 1970":           {weekly(epoch, 0, 1, epoch), 0, "before"},
		"the clock was ahead long ago": {weekly(9, 2, 3000, 1), 2, ""},
		"no snapshot":                  {weekly(9, 0), 0, ""},
	} {
		keep, ok, doubt := x.choose(confirmed)
		if !ok {
			keep = archive.Snapshot{}
		}
		if keep.At.Index != x.keep || (doubt == nil) != (x.doubt == "") || !strings.Contains(fmt.Sprint(doubt), x.doubt) {
			t.Errorf("%s: got the snapshot %d and the doubt %v, want %d and %q", name, keep.At.Index, doubt, x.keep, x.doubt)
		}
	}
}

// The members are always new, so no uptime proves anything.
func TestArchiveWithLongPausesStaysBounded(t *testing.T) {
	for every := 1; every <= 7; every++ {
		var snapshots []int
		for now := 0; now < 100; now += every {
			snapshots = append(snapshots, now)
			if keep, ok, _ := weekly(now, 0, snapshots...).choose(confirmed); ok {
				if snapshots = snapshots[keep.At.Index-1:]; now-snapshots[0] < 7 {
					t.Fatalf("with a snapshot every %d days, only %v are left", every, snapshots)
				}
			}
		}
		if len(snapshots) > 9 {
			t.Errorf("with a snapshot every %d days, the archive has %v", every, snapshots)
		}
	}
}
