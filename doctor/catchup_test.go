package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

// lagging is a cluster that commits 1,000 entries and 10 MiB a second. Its member m2 has applied nothing.
type lagging struct{ *coorddpb.DescribeResponse }

func newLagging() lagging {
	d := lagging{healthy(3)}
	for _, i := range []int{0, 2} {
		for _, s := range d.Members[i].Report.Samples {
			s.CommitIndex = uint64(4_000_000 - s.AgeMs)
			s.AppliedIndex, s.AppliedBytes = s.CommitIndex, int64(s.CommitIndex)*(10<<20)/1000
		}
	}
	return d
}

// by adds what the member with an index reports about m2.
func (d lagging) by(i int, u *coorddpb.CatchUp) {
	u.Member = 2
	d.Members[i].Report.CatchUps = []*coorddpb.CatchUp{u}
}

// receives lets m2 have received some MiB of 3 GiB, 15 s ago and now.
func (d lagging) receives(earlier, now int64) {
	s := d.Members[1].Report.Samples
	s[1].IncomingBytes, s[1].ReceivedBytes, s[2].IncomingBytes, s[2].ReceivedBytes = 3<<30, earlier<<20, 3<<30, now<<20
}

// sends lets the leader have sent some MiB a second for 20 s.
func (d lagging) sends(speed, limit int64, snapshots uint32) {
	d.receives(5*speed, 20*speed)
	d.by(0, &coorddpb.CatchUp{
		Phase: coorddpb.CatchUp_TRANSFER, PhaseMs: 20_000, SnapshotBytes: 3 << 30, TransferredBytes: 20 * speed << 20,
		RateLimit: limit << 20, Snapshots: snapshots,
	})
}

// applies lets m2 lack 100,000 entries, and apply some a second.
func (d lagging) applies(rate uint64) {
	s := d.Members[1].Report.Samples
	s[1].AppliedIndex, s[2].AppliedIndex = 3_900_000-15*rate, 3_900_000
}

// opens lets m2 have opened a snapshot for some time. Raft counts its entries as committed.
func (d lagging) opens(ms int64) {
	d.by(1, &coorddpb.CatchUp{
		Phase: coorddpb.CatchUp_OPENING, PhaseMs: ms, SnapshotBytes: 3 << 30, SnapshotIndex: 500, Snapshots: 1,
	})
	for _, s := range d.Members[1].Report.Samples {
		s.CommitIndex = 500
	}
}

// Each phase and each obstacle has one finding, and the summary says the same.
func TestCatchUp(t *testing.T) {
	for _, c := range []struct {
		finding, state, seen string
		change               func(d lagging)
	}{
		{"advice member-catching-up", "waits for a snapshot", "m1 has checked its data file for 30 s", func(d lagging) {
			d.receives(0, 0)
			d.by(0, &coorddpb.CatchUp{Phase: coorddpb.CatchUp_CHECKING, PhaseMs: 30_000})
		}},
		{"urgent transfer-stuck", "waits for a snapshot", "m1 has sent m2 nothing of a snapshot for 60 minutes",
			func(d lagging) {
				d.by(0, &coorddpb.CatchUp{Phase: coorddpb.CatchUp_CHECKING, PhaseMs: 3_600_000})
			}},
		{"advice member-catching-up", "receives a snapshot (65 %)",
			"2.0 GiB of a snapshot of 3.0 GiB at 100 MiB/s, and needs about 10 s more",
			func(d lagging) { d.sends(100, 100, 0) }},
		{"advice member-catching-up", "receives a snapshot (50 %)", "1.5 GiB of a snapshot of 3.0 GiB.",
			func(d lagging) { d.receives(100, 1536) }},
		{"urgent transfer-stuck", "receives a snapshot (3 %)", "and nothing for 15 s",
			func(d lagging) { d.receives(100, 100) }},
		{"urgent snapshot-rate-low", "receives a snapshot (3 %)",
			"5.0 MiB/s, but clients write 10 MiB/s. m1 has --max-snapshot-rate 5242880",
			func(d lagging) { d.sends(5, 5, 1) }},
		{"urgent snapshot-rate-low", "waits for a snapshot",
			"rate 100. So the snapshot of 59 KiB for m2 arrives at no more than 100 B/s, and needs about 10 minutes",
			func(d lagging) {
				d.by(0, &coorddpb.CatchUp{Phase: coorddpb.CatchUp_CHECKING, SnapshotBytes: 60_000, RateLimit: 100})
			}},
		{"advice member-catching-up", "receives a snapshot (5 %)", "at 100 B/s, and needs about 57 s more",
			func(d lagging) { // a low limit is enough for little data
				d.by(0, &coorddpb.CatchUp{
					Phase: coorddpb.CatchUp_TRANSFER, PhaseMs: 2000, SnapshotBytes: 6000, TransferredBytes: 300,
					RateLimit: 100,
				})
			}},
		{"urgent transfer-slow", "receives a snapshot (3 %)", "5.0 MiB/s, but clients write 10 MiB/s.",
			func(d lagging) { d.sends(5, 64, 0) }},
		{"urgent snapshots-repeat", "receives a snapshot (65 %)", "m2 has needed 3 snapshots in a row",
			func(d lagging) {
				d.sends(100, 0, 0)
				d.by(1, &coorddpb.CatchUp{Snapshots: 2}) // of an earlier leader
			}},
		{"urgent snapshot-no-room", "waits for a snapshot", "m2 has no room for a snapshot: 5 MB free.",
			func(d lagging) {
				d.by(0, &coorddpb.CatchUp{Failures: 1, NoRoom: true, Error: "5 MB free"})
			}},
		{"advice member-catching-up", "receives a snapshot (65 %)", "has received",
			func(d lagging) { // somebody has made room
				d.sends(100, 0, 0)
				u := d.Members[0].Report.CatchUps[0]
				u.Failures, u.NoRoom = 3, true
			}},
		{"advice member-catching-up", "waits for a snapshot", "until m1 tries again",
			func(d lagging) { d.by(0, &coorddpb.CatchUp{Failures: 1}) }},
		{"urgent transfer-fails", "waits for a snapshot", "2 snapshots for m2 have failed in a row: reset",
			func(d lagging) {
				d.by(0, &coorddpb.CatchUp{Failures: 2, Error: "reset\x1b"})
			}},
		{"advice member-catching-up", "opens a snapshot", "a snapshot of 3.0 GiB for 90 s",
			func(d lagging) { d.opens(90_000) }},
		{"advice member-catching-up", "opens a snapshot", "", func(d lagging) { // the leader's report is a moment older
			d.opens(10)
			d.by(0, &coorddpb.CatchUp{Phase: coorddpb.CatchUp_TRANSFER, SnapshotIndex: 500})
		}},
		{"broken apply-stuck", "opens a snapshot", "", func(d lagging) { d.opens(3_600_000) }},
		{"urgent member-behind", "is behind", "It gains 4000 a second, and needs about 25 s more",
			func(d lagging) { d.applies(5000) }},
		{"urgent member-behind", "is behind", "it applies 600 entries a second, and the cluster commits 1000",
			func(d lagging) { d.applies(600) }},
		{"urgent member-behind", "is behind", "more than 10 s ago.", func(d lagging) { // a snapshot is no rate
			d.applies(5000)
			d.by(1, &coorddpb.CatchUp{Phase: coorddpb.CatchUp_ENTRIES, PhaseMs: 2000, Snapshots: 1})
		}},
	} {
		d := newLagging()
		c.change(d)
		found := Examine([]Answer{{Description: d.DescribeResponse}}, nil)
		row := Summarize(d.DescribeResponse).Members[1]
		if len(found) != 1 || fmt.Sprint(found[0].Severity, " ", found[0].Check) != c.finding ||
			!strings.Contains(found[0].Seen, c.seen) {
			t.Errorf("got %+v, want %s: %s", found, c.finding, c.seen)
		}
		u := cmp.Or(row.CatchUp, new(CatchUp))
		text := u.Progress + u.Obstacle
		if row.Trouble != c.state || !strings.Contains(text, c.seen) || strings.Contains(text, "\x1b") ||
			(u.Obstacle == "") != (u.Next == "") {
			t.Errorf("got %q, %+v, want %q, %s", row.Trouble, u, c.state, c.seen)
		}
	}
}

// The reports still name a phase for up to a second after the member has caught up.
func TestCatchUpThatHasEnded(t *testing.T) {
	for _, phase := range []coorddpb.CatchUp_Phase{
		coorddpb.CatchUp_WAITING, coorddpb.CatchUp_OPENING, coorddpb.CatchUp_ENTRIES,
	} {
		d := lagging{healthy(3)}
		d.by(0, &coorddpb.CatchUp{Phase: phase, SnapshotIndex: 90, Snapshots: 2})
		found, s := Examine([]Answer{{Description: d.DescribeResponse}}, nil), Summarize(d.DescribeResponse)
		if len(found) > 0 || s.Condition != Healthy || s.Members[1].CatchUp != nil {
			t.Errorf("%v: %+v, %+v", phase, found, s)
		}
	}
}
