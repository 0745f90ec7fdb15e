package splitbrain

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
)

// meet runs an old image of machine 1 beside another member or alone, and checks its verdict.
func meet(t *testing.T, files vfs.FS, other *peerInfo, want Verdict) {
	t.Helper()
	det, stop := run(t, files, "lagging", other)
	defer stop()
	if got, reason := det.Verdict(); got != want {
		t.Fatalf("verdict %d, want %d: %s", got, want, reason)
	}
}

func TestOverruleOfACompetitorKeepsTheFloor(t *testing.T) {
	for _, floorFirst := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			files, newer := simfs.NewMem(), infoOf(2, "good", "starting")
			if floorFirst {
				meet(t, files, newer, Join)
			}
			meet(t, files, restoredAt(newer, 9, 2, 4, 5), Quarantine)
			if !floorFirst {
				meet(t, files, newer, Quarantine)
			}

			must.Get(Overrule(files, "/member"))(t)
			if !Barred(files, "/member") {
				t.Error("the pending order hides the floor")
			}
			meet(t, files, nil, Join)
			meet(t, files, nil, Join)

			if reason := must.Get(Overrule(files, "/member"))(t).Reason; !strings.Contains(reason, "entries up to 20") {
				t.Errorf("the second order has overruled %q", reason)
			}
			meet(t, files, nil, Serve)
		})
	}
}

// An operator overrules all members at once. This one learns of the order to another member before it sees its own.
func TestSimultaneousOrdersKeepTheFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, drill := simfs.NewMem(), infoOf(2, "successor", "led")
		meet(t, files, infoOf(2, "good", "starting"), Join)
		meet(t, files, drill, Quarantine)

		chosen := infoOf(2, "lagging", "starting")
		chosen.Overruled = []*peerpb.Side{{ClusterId: drill.ClusterId, Origin: drill.Origin}}
		// The first round still waits for the silent machine then.
		time.AfterFunc(time.Second, func() {
			if _, err := Overrule(files, "/member"); err != nil {
				t.Error(err)
			}
		})
		meet(t, files, chosen, Join)
	})
}
