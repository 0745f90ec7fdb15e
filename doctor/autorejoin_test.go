package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestAutoRejoinedMember(t *testing.T) {
	e := &exam{cluster: newCluster(&coorddpb.DescribeResponse{Members: []*coorddpb.MemberDescription{
		{Member: &rpcpb.Member{ID: 1}}, {Member: &rpcpb.Member{ID: 2}, Report: &coorddpb.MemberReport{}},
		{Member: &rpcpb.Member{ID: 3}, Report: &coorddpb.MemberReport{DamagedFiles: []string{"/my wal/*.damaged", "/data/member/snap/*.damaged"}}},
	}})}
	e.autoRejoins()
	want := "coordd remove-damaged --data-dir"
	if len(e.findings) != 1 || e.findings[0].Severity != Advice || !strings.Contains(fmt.Sprint(e.findings), want) {
		t.Errorf("got %v, want advice with %s", e.findings, want)
	}
}

// Each finding about the room on a disk names the old files, and the command that removes them.
func TestOldFilesFillTheDisk(t *testing.T) {
	const command = "coordd remove-damaged --data-dir '/my data' --wal-dir /wal"
	for _, c := range []struct {
		check, full string
		free        int64
		removable   bool
	}{
		{"disk-full", "it is full", 0, true}, {"disk-full", "", 0, true}, {"disk-full", "", 0, false},
		{"disk-low", "", 100 << 20, true}, {"disk-below-quota", "", 1 << 30, true},
	} {
		d := healthy(3)
		r := d.Members[1].Report
		r.FullDisk, r.Space.FreeBytes, r.Setup.DataDir, r.Setup.WalDir = c.full, c.free, "/my data", "/wal"
		r.DamagedFiles, r.DamagedBytes, r.DamagedRemovable = []string{"/wal/*.damaged"}, 3<<30, c.removable
		found := Examine([]Answer{{Description: d}}, []string{"--secret-file", "s"})
		if len(found) != 2 {
			t.Fatalf("%+v: got %v, want member-returned and %s", c, found, c.check)
		}
		for _, f := range found {
			step := f.Next[0]
			if f.Check != c.check {
				step = f.Next[1]
			}
			if !strings.Contains(f.Seen, "*.damaged of m2 take 3.0 GiB") || step.Command != command || strings.Contains(step.Text, "must stay") == c.removable {
				t.Errorf("%+v: got %v", c, f)
			}
		}
	}
}
