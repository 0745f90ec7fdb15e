package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
)

func TestArchive(t *testing.T) {
	good := func() *coorddpb.ArchiveVerdict {
		return &coorddpb.ArchiveVerdict{Checked: true, AgeMs: 9000, SinceUnixMs: 1e12, PlainParts: true}
	}
	bad := &coorddpb.ArchiveVerdict{Checked: true, Problem: "x"}
	for _, c := range []struct {
		check, line string
		change      func(leader, follower *coorddpb.Backups, now int64)
	}{
		{"", "works; newest write 30 s old", func(_, _ *coorddpb.Backups, _ int64) {}},
		{"", "catches up", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.BehindMs = 20_000 }},
		{"archive-behind", "behind", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.BehindMs = 100_000 }},
		{"archive-fails", "fails", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Error = "x" }},
		{"archive-fails", "works", func(_, f *coorddpb.Backups, _ int64) { f.Archive.Error = "x" }},
		{"archive-differs", "the leader has no --backup-url", func(l, _ *coorddpb.Backups, _ int64) { l.Archive = nil }},
		{"archive-differs", "differs on", func(_, f *coorddpb.Backups, _ int64) { f.Archive = nil }},
		{"archive-differs", "differs on", func(_, f *coorddpb.Backups, _ int64) { f.Archive.Recipients = 1 }},
		{"archive-fork", "has a fork", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Fork, l.Archive.TidyError = true, "x" }},
		{"archive-shared", "works", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Shared = true }},
		{"", "not encrypted (checked 9 s ago)", func(l, f *coorddpb.Backups, _ int64) { l.Archive.Verdict, f.Archive.Verdict = good(), good() }},
		{"", "partly encrypted", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Verdict = good(); l.Archive.Verdict.Encrypted = true }},
		{"", "release of the leader", func(_, f *coorddpb.Backups, _ int64) { f.Archive.Verdict = good() }},
		{"archive-not-restorable", "cannot be restored;", func(l, f *coorddpb.Backups, _ int64) { l.Archive.Verdict, f.Archive.Verdict = bad, bad }},
		{"archive-not-restorable", "cannot be restored on", func(l, f *coorddpb.Backups, _ int64) { l.Archive.Verdict, f.Archive.Verdict = good(), bad }},
		{"archive-not-restorable", "is not checked yet", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Verdict = &coorddpb.ArchiveVerdict{Problem: "x"} }},
		{"", "is not checked yet", func(l, f *coorddpb.Backups, _ int64) {
			l.Archive.Verdict, f.Archive.Verdict = good(), &coorddpb.ArchiveVerdict{Problem: "young"}
		}},
		{"", "is not checked yet", func(l, _ *coorddpb.Backups, _ int64) {
			l.Archive.ErrorKind = string(advice.ArchiveNeedsLevel)
			l.Archive.Error, l.Archive.BehindMs, l.Archive.Verdict = "the archive waits for format level 4", 100_000, &coorddpb.ArchiveVerdict{Problem: "young"}
		}},
		{"archive-differs", "works", func(l, f *coorddpb.Backups, _ int64) {
			l.Archive.Verdict, f.Archive.Verdict, f.Archive.Location = good(), good(), "/b"
		}},
		{"archive-shared", "cannot be restored", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Verdict, l.Archive.Shared = bad, true }},
		{"archive-on-data-disk", "works", func(_, f *coorddpb.Backups, _ int64) { f.Archive.OnDataDisk = true }},
		{"archive-may-begin-empty", "works", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.Verdict, l.Archive.MayBeginEmpty = good(), true }},
		{"archive-gap", "works", func(_, f *coorddpb.Backups, now int64) { f.Archive.GapUnixMs = now - 1000 }},
		{"archive-grows", "works", func(l, _ *coorddpb.Backups, _ int64) { l.Archive.TidyError = "x" }},
	} {
		d := newLagging()
		now := d.Members[0].Report.UnixMs
		for _, m := range d.Members {
			m.Report.Setup = &coorddpb.Setup{}
			m.Report.Backups = &coorddpb.Backups{Archive: &coorddpb.Archive{Location: "s3://b", IntervalMs: 1000, NewestUnixMs: now - 30_000}}
		}
		c.change(d.Members[0].Report.Backups, d.Members[1].Report.Backups, now)
		young := false
		for _, m := range d.Members {
			if m.Report.Backups.GetArchive().GetVerdict().GetProblem() == "young" {
				m.Report.UptimeMs, m.Report.MaxFormatLevel, young = 20_000, archiveLevel, true
			}
		}
		var checks []string
		for _, f := range Examine([]Answer{{Description: d.DescribeResponse}}, nil) {
			if strings.HasPrefix(f.Check, "archive") || f.Check == "no-backup" {
				checks = append(checks, f.Check)
			}
		}
		s := Summarize(d.DescribeResponse)
		if !slices.Equal(checks, strings.Fields(c.check)) || !strings.Contains(s.Archive.String()+s.Archive.Verdict(), c.line) ||
			(s.Archive.Trouble != "" && !young) && !slices.Contains(s.DegradedBy, c.check) || young && s.Archive.Restorable != nil {
			t.Errorf("want %q and %q, got %q and %q in a cluster that is %s", c.check, c.line, checks, s.Archive, s.Condition)
		}
	}
}

// Followers that see another timeline before the leader does get one finding, with the choice as its fix.
func TestFollowersFindAnotherTimeline(t *testing.T) {
	d := healthy(3)
	for i, m := range d.Members {
		a := &coorddpb.Archive{Location: "/archive", Url: "/archive", Verdict: &coorddpb.ArchiveVerdict{Checked: true}}
		if i == 0 {
			a.Position = "own"
		} else {
			a.Verdict.Problem = "several clusters"
			a.Verdict.Others = []*coorddpb.ArchiveTimeline{{Position: "old", Kinship: coorddpb.ArchiveTimeline_REPLACED}}
		}
		m.Report.Backups = &coorddpb.Backups{Archive: a}
	}
	found := Examine([]Answer{{Description: d}}, nil)
	text := fmt.Sprint(found)
	if len(found) != 1 || strings.Contains(text, "volume") || !strings.Contains(text, "choose /archive --position own") {
		t.Errorf("the findings are %s", text)
	}
}

// A read replica does not write the archive until it becomes the leader, so its other flags only get advice.
func TestReplicaWithOtherBackupFlags(t *testing.T) {
	for flags, change := range map[string]func(*coorddpb.Backups){
		"":                    func(*coorddpb.Backups) {},
		"no archive":          func(b *coorddpb.Backups) { b.Archive = nil },
		"--backup-url":        func(b *coorddpb.Backups) { b.Archive.Location = "/other" },
		"--backup-recipients": func(b *coorddpb.Backups) { b.Archive.Recipients = 0 },
		"--backup-retention":  func(b *coorddpb.Backups) { b.Archive.RetentionMs = 1000 },
	} {
		d := healthy(4)
		for _, m := range d.Members {
			a := &coorddpb.Archive{Location: "/archive", Url: "/archive", Recipients: 1, RetentionMs: -1}
			a.Verdict = &coorddpb.ArchiveVerdict{Checked: true}
			m.Report.Backups = &coorddpb.Backups{Archive: a}
		}
		replica := d.Members[3]
		replica.Member.IsLearner, replica.Member.IsReplica = true, true
		change(replica.Report.Backups)
		found := Examine([]Answer{{Description: d}}, nil)
		switch {
		case flags == "" && len(found) == 0:
		case flags == "" || len(found) != 1:
			t.Errorf("%q: the findings are %v", flags, found)
		case found[0].Check != "archive-differs" || found[0].Severity != Advice ||
			!strings.Contains(found[0].Seen, replica.Member.Name):
			t.Errorf("%q: got %v, want advice about the archive of the read replica", flags, found[0])
		}
		if degraded := Summarize(d).DegradedBy; len(degraded) > 0 {
			t.Errorf("%q: the cluster is degraded by %q", flags, degraded)
		}
	}
}
