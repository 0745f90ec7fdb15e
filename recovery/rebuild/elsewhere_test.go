package rebuild

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

// Only the revisions of the chosen cluster show whether the later entries in a snapshot are writes.
func TestSnapshotsElsewhere(t *testing.T) {
	chosen, unrelated := backup(Snapshot, "11"), dir(1, "111", foreign)
	chosen.Revision, unrelated.Revision = 2, 9
	for revision, refused := range map[int]bool{2: false, 3: true} {
		p := survivor(2, 0, false)
		p.peerInfo.Order = "on=m1"
		p.peerInfo.Report = &coorddpb.MemberReport{Backups: &coorddpb.Backups{Earlier: []*coorddpb.EarlierSnapshot{{
			Path:     fmt.Sprintf("m2-a-20270105T114610Z-%d.db", revision),
			Position: &coorddpb.LogPosition{Origin: oldOrigin, Index: 5},
		}}}}
		f := facts{sources: []*Source{unrelated, chosen}, peers: []peer{p}}
		if err := f.checkSnapshotsElsewhere(chosen); (err != nil) != refused {
			t.Errorf("revision %d: got %v", revision, err)
		}
	}
}
