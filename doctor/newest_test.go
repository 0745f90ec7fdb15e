package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

const ownOrigin = 0xab

func at(index, term, committed uint64) *coorddpb.LogPosition {
	return &coorddpb.LogPosition{Origin: ownOrigin, Index: index, Term: term, CommitIndex: committed}
}

// survivors returns seven voters, of which m1 to m3 answer. All three have the entries up to 100.
func survivors() *described {
	d := healthy(7)
	d.Origin = ownOrigin
	for i, m := range d.Members {
		if i >= 3 {
			m.Report = nil
			continue
		}
		m.Report.Leader = 0
		m.Report.Position = at(100, 2, 100)
		m.Report.Setup.DataDir = "/" + m.Member.Name
		for _, l := range m.Report.Links {
			l.Connected = l.To <= 3
		}
	}
	return d
}

func TestNewestData(t *testing.T) {
	archive := func(m *report, end *coorddpb.LogPosition) *coorddpb.Archive {
		m.Backups.Archive = &coorddpb.Archive{Location: "/archive", Url: "/archive", End: end}
		return m.Backups.Archive
	}
	for name, c := range map[string]struct {
		change        func(d *described, m1, m2, m3 *report)
		command, seen string
	}{
		"equal": {func(_ *described, _, _, _ *report) {}, "/m1 --dry-run",
			"Of m1, m2 and m3, m1 has the newest data, up to entry 100. Doctor cannot see whether m4, m5, m6 and m7 have"},
		"uncommitted entries count": {func(_ *described, _, m2, _ *report) { m2.Position = at(101, 2, 99) },
			"/m2 --dry-run", "m2 has the newest data, up to entry 101."},
		"a later term beats a longer log": {func(_ *described, _, m2, m3 *report) {
			m2.Position, m3.Position = at(150, 2, 100), at(101, 3, 100)
		}, "/m3 --dry-run", "m3 has the newest"},
		"committed entries beat a later term": {func(_ *described, _, m2, m3 *report) {
			m2.Position, m3.Position = at(105, 2, 105), at(101, 3, 100)
		}, "/m2 --dry-run", "m2 has the newest"},
		"revisions and clocks order nothing": {func(_ *described, _, m2, _ *report) {
			m2.Samples[2].Revision, m2.UnixMs = 1<<40, 2*now
		}, "/m1 --dry-run", "m1 has the newest"},
		"another origin": {func(_ *described, _, m2, _ *report) {
			m2.Position = &coorddpb.LogPosition{Origin: 0xcd, Index: 900, Term: 9, CommitIndex: 900}
		}, "/m1 --dry-run", "Of m1 and m3, m1 has the newest data, up to entry 100. Doctor cannot see whether m2, m4"},
		"an equal replica": {func(d *described, _, _, _ *report) { d.Members[0].Member.IsLearner = true },
			"/m2 --dry-run", "m2 has the newest"},
		"a newer replica": {func(d *described, _, _, m3 *report) {
			d.Members[2].Member.IsLearner, m3.Position = true, at(101, 2, 101)
		}, "/m3 --dry-run", "m3 has the newest"},
		"equal and damaged": {func(_ *described, m1, _, _ *report) { m1.Damage = "a checksum is wrong" },
			"/m2 --dry-run", "m2 has the newest"},
		"wrong data": {func(d *described, _, m2, _ *report) {
			d.Alarms, m2.Position = []*coorddpb.StoredAlarm{{Type: "CORRUPT", MemberId: 2, Compared: true}}, at(101, 2, 100)
		}, "/m1 --dry-run", "Of m1 and m3, m1 has the newest data, up to entry 100. Doctor cannot see whether m4, m5, m6, m7 and m2"},
		"an archive within uncommitted entries": {func(_ *described, m1, _, _ *report) {
			m1.Position = at(200, 2, 100)
			archive(m1, at(150, 0, 150)).Recipients = 1
		}, "/m1 --backup-url /archive --identity-file IDENTITY_FILE --dry-run", "ends at entry 150, and may be newer"},
		"the WAL of a member that waits": {func(d *described, _, _, _ *report) {
			d.Members[3].Waiting = &coorddpb.Waiting{Reason: "its files are damaged", Position: at(120, 2, 0)}
		}, "coordd rebuild --dry-run", "m4 has the newest data, up to entry 120, but its data file is damaged."},
		"an older archive": {func(_ *described, _, m2, _ *report) { archive(m2, at(90, 0, 90)) },
			"/m1 --dry-run", "up to entry 100. The archive ends at entry 90."},
		"a newer archive": {func(_ *described, m1, m2, _ *report) {
			archive(m1, at(90, 0, 90))
			archive(m2, at(110, 0, 110)).Recipients = 1
		}, "/m2 --backup-url /archive --identity-file IDENTITY_FILE --dry-run", "The archive is newer, up to entry 110"},
		"an unreadable archive": {func(_ *described, m1, _, _ *report) { archive(m1, nil).EndError = "list: access denied" },
			"/m1 --backup-url /archive --dry-run", "m1 cannot read the archive (access denied)."},
		"an archive that nobody has looked at": {func(_ *described, m1, _, _ *report) { archive(m1, nil) },
			"/m1 --backup-url /archive --dry-run", "No member has reported where the archive ends."},
	} {
		// The answer must not depend on the endpoint.
		for id := uint64(1); id <= 3; id++ {
			d := survivors()
			d.Header.MemberId = id
			c.change(d, d.Members[0].Report, d.Members[1].Report, d.Members[2].Report)
			found := Examine([]Answer{{Description: d}}, nil)
			f := found[slices.IndexFunc(found, func(f Finding) bool { return f.Check == "quorum-lost" })]
			if !strings.HasSuffix(f.Next[1].Command, c.command) || !strings.Contains(f.Seen, c.seen) {
				t.Errorf("%s, at m%d: want %q and %q, got %s %v", name, id, c.seen, c.command, f.Seen, f.Next[1])
			}
		}
	}
}

func TestNewestDataInSummary(t *testing.T) {
	d := survivors()
	d.Members[1].Report.Position = at(101, 3, 100)
	if got := fmt.Sprint(Summarize(d).Newest); got != "&{m2 101 3 0 false [m4 m5 m6 m7]}" {
		t.Error(got)
	}
	d.Members[2].Report.Position = nil
	if n := Summarize(d).Newest; !slices.Contains(n.Unseen, "m3") {
		t.Errorf("without the position of m3: %+v", n)
	}
}

// Only a member that has said so is known to have no data. Its old data may still be on a volume that is not mounted.
func TestEmptyMembersHaveNoNewerData(t *testing.T) {
	d := survivors()
	d.Members[3].Waiting = &coorddpb.Waiting{Reason: "the cluster has no leader", Empty: true}
	d.Members[4].Waiting = &coorddpb.Waiting{Reason: "it has backups", Empty: true}
	d.Members[5].Waiting = &coorddpb.Waiting{Reason: "it has no data, or has found its files damaged"}
	if got := Summarize(d).Newest.Unseen; !slices.Equal(got, []string{"m6", "m7"}) {
		t.Errorf("the data of %v are not seen, want m6 and m7", got)
	}
	const want = "start m7 with its data, and correct any wrong mount or --data-dir of m4 and m5, and fix why m6 must wait"
	if got := findingOf("quorum-lost", Answer{Description: d}).Next[0].Text; !strings.Contains(got, want) {
		t.Errorf("the first step is %q, want %q", got, want)
	}
}

// A rebuild comes first only if the quorum cannot return without one.
func TestStartComesBeforeRebuild(t *testing.T) {
	for damaged, want := range []string{"start m4, m5, m6 and m7", "start m5, m6 and m7", "start m6 and m7", "start m7", "preview a rebuild"} {
		d := survivors()
		for i, m := range d.Members[3 : 3+damaged] {
			m.Waiting = &coorddpb.Waiting{Reason: "its files are damaged", Position: at(90, 2, 0)}
			if i%2 == 1 {
				// Its WAL is unreadable, too.
				m.Waiting.Position, m.SilenceKind = nil, "waits-with-damage"
			}
		}
		steps := findingOf("quorum-lost", Answer{Description: d}).FirstSteps()
		if !strings.Contains(steps[0].Text, want) || !strings.HasPrefix(steps[len(steps)-1].Command, "coordd rebuild") {
			t.Errorf("with %d damaged members: %v", damaged, steps)
		}
	}
}

// The other cluster may have begun empty, so the survivor is neither sent there nor told to start its members.
func TestLostQuorumBesideAnotherCluster(t *testing.T) {
	d := survivors()
	d.Members[3].Silence, d.Members[3].SilenceKind = "any words", "other-cluster"
	f := Examine([]Answer{{Description: d}}, nil)[0]
	if !strings.HasPrefix(f.Next[0].Text, "Change nothing yet") || !strings.Contains(f.Seen, "m4 has data of another cluster") {
		t.Errorf("%+v", f)
	}
}
