//go:build unix

package rebuild

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

// A rebuilt cluster is lost except for its snapshot, and the serving one was rebuilt from the older data of a
// forgotten machine.
func TestRejoinNamesTheSnapshotOfALostRebuild(t *testing.T) {
	backups := t.TempDir()
	d, old := stoppedMember(t)
	saveAs(t, d, backups, 2030, "m1")
	must.Get(Rebuild(t.Context(), machineAt(d, nil), Options{Force: true}))(t)
	putEmbedded(t, d)
	saved := saveAs(t, d, backups, 2031, "m1")
	lost := &Source{Path: saved}
	must.OK(t, lost.peek())

	type info = *peerpb.InfoResponse
	for name, c := range map[string]struct {
		change func(*Machine, info)
		want   []string
	}{
		"missed":    {func(*Machine, info) {}, []string{saved}},
		"neighbour": {change: func(m *Machine, _ info) { m.Name = "other" }},
		"serving":   {change: func(_ *Machine, i info) { i.Origin = lost.Origin }},
		"given up":  {change: func(_ *Machine, i info) { i.Predecessor.Rebuild.GivenUp = []uint64{lost.Origin} }},
		"ancestor":  {change: func(_ *Machine, i info) { i.Predecessor.Rebuild.ReplacedEarlier = []uint64{lost.Origin} }},
	} {
		serving := rebuiltFrom(old, old.Index)
		serving.Predecessor.Rebuild.Origin = old.Origin
		m := machineAt(datadir.Dir{Root: t.TempDir(), FS: vfs.OS()}, serving)
		m.Name, m.PeerURLs = "m1", lost.members[0].PeerURLs
		c.change(&m, serving)
		plan := must.Get(Rejoin(t.Context(), m, RejoinOptions{BackupDir: backups, DryRun: true}))(t)
		if !slices.Equal(plan.NewerSnapshots, c.want) {
			t.Errorf("%s: got %q, want %q", name, plan.NewerSnapshots, c.want)
		}
	}
}
