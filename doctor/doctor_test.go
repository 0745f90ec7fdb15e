package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// Packages ctl and server produce findings on real members. These tests have the rules that they cannot reach.

const now = 1_800_000_000_000

// healthy returns the description of n voters without findings. The first one answers and leads.
func healthy(n int) *coorddpb.DescribeResponse {
	d := &coorddpb.DescribeResponse{Header: &rpcpb.ResponseHeader{ClusterId: 7, MemberId: 1}}
	for id := uint64(1); id <= uint64(n); id++ {
		r := &coorddpb.MemberReport{
			Release: "1.0.0", Leader: 1, Term: 2, UnixMs: now, UptimeMs: day.Milliseconds(), Setup: &coorddpb.Setup{},
			Space:   &coorddpb.Space{QuotaBytes: 2 << 30, FreeBytes: 10 << 30, DiskBytes: 20 << 30},
			Backups: &coorddpb.Backups{IntervalMs: time.Hour.Milliseconds(), SavedUnixMs: now},
		}
		for _, age := range []int64{3_600_000, 15_000, 0} {
			r.Samples = append(r.Samples, &coorddpb.Sample{AgeMs: age, CommitIndex: 100, AppliedIndex: 100, Revision: 50})
		}
		for to := uint64(1); to <= uint64(n); to++ {
			if to != id {
				r.Links = append(r.Links, &coorddpb.Link{To: to, Connected: true})
			}
		}
		d.Members = append(d.Members, &coorddpb.MemberDescription{Member: &rpcpb.Member{ID: id, Name: fmt.Sprint("m", id)}, Report: r})
	}
	keep(d)
	return d
}

// A snapshot was restored as a cluster of one member on several machines, so they all have the same ids.
func TestQuarantinedCopy(t *testing.T) {
	quarantined := healthy(1)
	quarantined.Members[0].Report.Aside = "another one serves"
	for _, answers := range [][]Answer{
		{{Endpoint: "a", Description: healthy(1)}, {Endpoint: "b", Description: quarantined}},
		{{Endpoint: "b", Description: quarantined}, {Endpoint: "a", Description: healthy(1)}},
	} {
		found := slices.DeleteFunc(Examine(answers, nil), func(f Finding) bool { return f.Check != "stands-aside" })
		if len(found) != 1 || found[0].Severity != Broken || !strings.HasPrefix(found[0].Seen, "the member at b stands aside") {
			t.Errorf("%+v", found)
		}
	}
}

// Both processes report a copy, and doctor gives one finding with the command for the copy's machine.
func TestMemberCopied(t *testing.T) {
	original := func(c *coorddpb.MemberCopy) Answer {
		d := healthy(3)
		c.PeerUrls = []string{"http://clone:2380"}
		d.Members[2].Member.PeerURLs, d.Members[2].Report.Copies = []string{"http://m3:2380"}, []*coorddpb.MemberCopy{c}
		return Answer{Endpoint: "m1", Description: d}
	}
	clone := Answer{Endpoint: "clone", Description: healthy(3)}
	clone.Description.Header.MemberId = 3
	r := clone.Description.Members[2].Report
	r.Aside, r.OriginalUrl, r.Setup = "it is a copy", "http://m3:2380", &coorddpb.Setup{DataDir: "/my data", PeerUrls: []string{"http://clone:2380"}}
	runs := original(&coorddpb.MemberCopy{Runs: true, DataDir: "/my data"})
	ago := func(d time.Duration) Answer {
		return original(&coorddpb.MemberCopy{DataDir: "/my data", SeenUnix: time.UnixMilli(now).Add(-d).Unix()})
	}
	for name, x := range map[string]struct {
		answers []Answer
		want    Severity
	}{
		"at a member": {[]Answer{runs}, Urgent},
		"at the copy": {[]Answer{clone}, Broken},
		"at both":     {[]Answer{clone, runs}, Broken},
		"stopped":     {[]Answer{ago(time.Hour)}, Advice},
		"long gone":   {[]Answer{ago(2 * day)}, ""},
	} {
		found := Examine(x.answers, nil)
		if x.want == "" && len(found) == 0 {
			continue
		}
		if len(found) != 1 || found[0].Check != "member-copied" || found[0].Severity != x.want ||
			!strings.Contains(found[0].Seen, "uses the one at http://m3:2380. The one at http://clone:2380") ||
			found[0].Next[1].Command != "coordd overrule --dry-run --data-dir '/my data'" ||
			found[0].Next[2].Command != "coordd overrule --data-dir '/my data'" {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

// Clones of all members have moved to addresses of their own, and serve with the same ids.
func TestClonedCluster(t *testing.T) {
	at := func(host string) Answer {
		d := healthy(3)
		for i, m := range d.Members {
			m.Member.PeerURLs = []string{fmt.Sprintf("http://%s%d:2380", host, i)}
		}
		return Answer{Endpoint: host, Description: d}
	}
	if found := Examine([]Answer{at("m"), at("clone")}, nil); len(found) != 1 || found[0].Check != "different-clusters" {
		t.Errorf("%+v", found)
	}
	if found := Examine([]Answer{at("m"), at("m")}, nil); len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

func TestFindings(t *testing.T) {
	type described = *coorddpb.DescribeResponse
	grow := func(d described, compacted int64) {
		s := d.Members[0].Report.Samples
		s[0].CompactedRevision, s[2].CompactedRevision, s[2].Revision, s[2].UsedBytes = 10, compacted, 60, 200<<20
	}
	expire := func(d described, in time.Duration, c *coorddpb.Certificate) {
		c.ExpiryUnixMs = now + in.Milliseconds()
		d.Members[1].Report.Setup.Certificates = append(d.Members[1].Report.Setup.Certificates, c)
	}
	for _, c := range []struct {
		want   string
		change func(d described)
	}{
		{"", func(described) {}},
		{"urgent connections-near-limit: m2 was near its limit of 512 open files 3 s ago. Of 362 connections, user bank had the most: 360.", func(d described) {
			d.Members[1].Report.Crowding = &coorddpb.Crowding{Client: "user bank", Connections: 360, Total: 362, FileLimit: 512, AgeMs: 3000}
		}},
		{"advice dns-slow: DNS is slow for m2: the look-up of m1.test took 5.0 s.", func(d described) {
			d.Members[1].Report.SlowLookup = &coorddpb.SlowLookup{Name: "m1.test", TookMs: 5003}
		}},
		{"", func(d described) { d.Members[1].Report.SlowLookup = &coorddpb.SlowLookup{Name: "m1.test", TookMs: 300} }},
		{"advice clocks-differ: The clock of m2 is 5 s behind that of m1.", func(d described) { d.Members[1].ClockOffsetMs = -5000 }},
		{"", func(d described) { d.Members[1].ClockOffsetMs = 900 }},
		{"advice compaction-waits: A compaction on m2 has waited for", func(d described) {
			for i, ms := range []int64{59_000, 60_000} { // m1 waits briefly, and m3 lacks the fields
				s := d.Members[i].Report.Space
				s.CompactionWait, s.CompactionAdvice, s.CompactionWaitMs = "the member is catching up", "Let it catch up.", ms
			}
		}},
		{"urgent disk-low: The disk of m2 has only 100 MiB free.", func(d described) { d.Members[1].Report.Space.FreeBytes = 100 << 20 }},
		{"broken disk-full: On m2, it is full.", func(d described) { d.Members[1].Report.FullDisk = "it is full" }},
		{"broken split: m2 knows of", func(d described) { d.Members[1].Report.Split = "two" }},
		{"broken data-differ", func(d described) { d.Alarms = []*coorddpb.StoredAlarm{{Type: "CORRUPT", Compared: true}} }},
		{"urgent member-behind: m2 lacks 10 entries", func(d described) {
			for i, s := range d.Members[1].Report.Samples {
				s.CommitIndex, s.AppliedIndex = uint64(70+10*i), uint64(70+10*i)
			}
		}},
		{"", func(d described) { d.Members[0].Report.Samples[2].CommitIndex = 90_000 }}, // a burst
		{"urgent member-not-ready", func(d described) { d.Members[1].Report.Absent = "it waits" }},
		{"advice history-grows: Nobody compacts the history, and the data have grown by 200 MiB in 60 minutes. At this rate they reach the quota in 9 hours.",
			func(d described) { grow(d, 10) }},
		{"urgent history-grows", func(d described) { grow(d, 10); d.Members[0].Report.Space.QuotaBytes = 300 << 20 }},
		{"", func(d described) { grow(d, 20) }},
		{"urgent backup-fails: The newest backup of m2 is 3 hours old.", func(d described) { d.Members[1].Report.Backups.SavedUnixMs -= 3 * 3_600_000 }},
		{"advice mixed-releases: The members differ. m1 and m3: release 1.0.0, format level up to 0; m2: release 0.9.0",
			func(d described) { d.Members[1].Report.Release = "0.9.0" }},
		{"advice mixed-releases: m2 runs a release before 0.9.0. m2 has 0.8.0.",
			func(d described) { d.Members[1].Report.Release = "0.8.0" }},
		{"advice mixed-releases: m1, m2 and m3 run a release before 0.9.0.", func(d described) {
			for _, m := range d.Members {
				m.Report.Release = "0.5.0"
			}
		}},
		{"", func(d described) { expire(d, 31*day, &coorddpb.Certificate{}) }},
		{"advice certificate-expires", func(d described) { expire(d, 20*day, &coorddpb.Certificate{}) }},
		{"broken certificate-expires", func(d described) { expire(d, -day, &coorddpb.Certificate{Authority: true}) }},
		{"broken certificate-expires", func(d described) { // a newer CA does not help those who use the old one
			expire(d, -day, &coorddpb.Certificate{Authority: true, Needed: true})
			expire(d, 900*day, &coorddpb.Certificate{Authority: true, Needed: true, Subject: "new"})
		}},
		{"urgent certificate-expires", func(d described) { // many clients at all members give one finding
			for _, m := range d.Members {
				for i := range int64(2 * namedCallers) {
					m.Report.Setup.CallerCertificates = append(m.Report.Setup.CallerCertificates, &coorddpb.Certificate{ExpiryUnixMs: m.Report.UnixMs - i})
				}
			}
		}},
	} {
		d := healthy(3)
		c.change(d)
		var got []string
		for _, f := range Examine([]Answer{{Description: d}}, nil) {
			got = append(got, fmt.Sprintf("%s %s: %s", f.Severity, f.Check, f.Seen))
		}
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want)) {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if strings.HasPrefix(c.want, "broken") && Summarize(d).Condition == Healthy {
			t.Errorf("the summary is healthy despite %q", got)
		}
	}
}

// The tolerated failures and the members that may be restarted are those that trying all sets of members finds.
func TestTolerance(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 7).Draw(t, "voters")
		d, working := healthy(n), uint(1)<<n-1
		var cut [7][7]bool
		for range rapid.IntRange(0, n).Draw(t, "cut links") {
			a, b := rapid.IntRange(0, n-1).Draw(t, "from"), rapid.IntRange(0, n-1).Draw(t, "to")
			for _, l := range d.Members[a].Report.Links {
				if l.To == uint64(b+1) {
					l.Connected, cut[a][b], cut[b][a] = false, true, true
				}
			}
		}
		for i := 1; i < n; i++ {
			if rapid.IntRange(0, 5).Draw(t, "fault") == 0 {
				d.Members[i].Report.Repairing, working = true, working&^(1<<i)
			}
		}
		elects := func(set uint) bool {
			for leader := range n {
				votes := 0
				for i := range n {
					if set&(1<<i) != 0 && set&(1<<leader) != 0 && !cut[leader][i] {
						votes++
					}
				}
				if votes > n/2 {
					return true
				}
			}
			return false
		}
		fatal := n
		for lost := range uint(1) << n {
			if !elects(working &^ lost) {
				fatal = min(fatal, bits.OnesCount(lost))
			}
		}
		s := Summarize(d)
		if s.Tolerates != max(fatal-1, 0) {
			t.Errorf("tolerates %d, but %d failures stop it", s.Tolerates, fatal)
		}
		for i, m := range s.Members {
			if m.MayRestart != elects(working&^(1<<i)) {
				t.Errorf("%s may restart: %v", m.Name, m.MayRestart)
			}
		}
	})
}

// A member whose certificate is refused runs. Nobody must start, remove or replace it.
func TestWrongCertificate(t *testing.T) {
	for silent := 1; silent <= 2; silent++ {
		d := healthy(3)
		for i, m := range d.Members {
			for _, l := range m.Report.Links {
				if l.To > uint64(3-silent) {
					l.Connected, l.Error = false, "https://m:2380: remote error: tls: unknown certificate authority"
				}
			}
			if i >= 3-silent {
				m.Report = nil
			}
		}
		text := fmt.Sprint(Examine([]Answer{{Description: d}}, nil))
		if !strings.Contains(text, "Correct the peer certificates") || strings.Contains(text, "rebuild") || strings.Contains(text, "remove") {
			t.Error(text)
		}
	}
}

// The advice fits what was seen: it lowers no quota, names the room for the history, and needs no empty directory.
func TestAdviceFits(t *testing.T) {
	type described = *coorddpb.DescribeResponse
	quotas := func(bytes ...int64) func(described) {
		return func(d described) {
			for i, m := range d.Members {
				m.Report.Space.QuotaBytes = bytes[i]
				for _, s := range m.Report.Samples {
					s.UsedBytes = 1000
				}
			}
		}
	}
	for _, c := range []struct {
		has, lacks string
		change     func(described)
	}{
		{"Restart m1, m2 and m3 with --quota-backend-bytes 2200 ", "differ", quotas(1100, 1100, 1100)},
		{"Restart m1, m2 and m3 with --quota-backend-bytes 2000 ", "differ", quotas(6, 6, 6)},
		{"Restart m3 with --quota-backend-bytes 1048576 ", "Restart m1", quotas(1<<20, 1<<20, 6)},
		{"The quotas differ: m2 has 1.0 MiB.", "Restart m1", quotas(0, 1<<20, 6)},
		{"at this rate, an hour takes 1.5 GiB", "longer time", func(d described) {
			s := d.Members[0].Report.Samples[2]
			s.Revision, s.UsedBytes = 60, 1536<<20
		}},
		{"rebuild on the machine of m1", "machine of m3", func(d described) { // the replacement of one of two voters has no data yet
			d.Members[0].Report.Leader, d.Members[0].Report.Links[0].Connected, d.Members[1].Report = 0, false, nil
			d.Members[2].Member.IsLearner, d.Members[2].Report = true, &coorddpb.MemberReport{Samples: []*coorddpb.Sample{{}}}
		}},
	} {
		d := healthy(3)
		c.change(d)
		if text := fmt.Sprint(Examine([]Answer{{Description: d}}, nil)); !strings.Contains(text, c.has) || strings.Contains(text, c.lacks) {
			t.Errorf("want %q without %q, got %s", c.has, c.lacks, text)
		}
	}
}

func TestTextsStayText(t *testing.T) {
	const name = "-x \x1b[2J'; rm\n\u202e"
	d := healthy(3)
	d.Members[1].Member.Name, d.Members[1].Report, d.Members[1].Silence = name, nil, name
	d.Members[2].Report.Aside, d.Members[2].Report.Setup.DataDir = name, "/my data's"
	found := Examine([]Answer{{Endpoint: "a:1", Description: d}, {Endpoint: name, Err: errors.New(name)}}, []string{"--user", "a b"})
	text := fmt.Sprint(found, Summarize(d))
	if strings.ContainsAny(text, "\x1b\n\u202e") || !strings.Contains(text, `coordd overrule --data-dir '/my data'\''s'`) || !strings.Contains(text, "--user 'a b'") {
		t.Errorf("%q", text)
	}
}

// No description, however odd, ends in a panic or in advice without steps.
func FuzzExamine(f *testing.F) {
	for n := range 4 {
		data, _ := proto.Marshal(healthy(n))
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		d := new(coorddpb.DescribeResponse)
		if d.UnmarshalVT(data) != nil || len(d.Members) > 12 {
			return
		}
		found := Examine([]Answer{{Description: d}, {Description: d}}, nil)
		if _, err := json.Marshal(Summarize(d)); err != nil || slices.ContainsFunc(found, func(f Finding) bool { return len(f.Next) == 0 }) {
			t.Error(err, found)
		}
	})
}

func TestHeldLevelAndPlainLinks(t *testing.T) {
	type described = *coorddpb.DescribeResponse
	link := func(d described, stored ...string) {
		d.Members[1].Member.PeerURLs, d.Members[0].Report.Links[0].Urls = stored, []string{"https://b:1", "http://b:1"}
	}
	for _, c := range []struct {
		check  string
		parts  []string
		change func(described)
	}{
		{"", nil, func(described) {}},
		{"format-level-held", []string{"level 3, because --max-format-level holds it on m1.", "supports level 4", "older release runs on m2 and m3", "Restart m1 without"},
			func(d described) { d.Members[0].Report.SupportedFormatLevel = 4 }},
		{"mixed-releases", nil, func(d described) { // m1 holds nothing
			d.Members[0].Report.SupportedFormatLevel, d.Members[0].Report.MaxFormatLevel = 4, 4
		}},
		{"", nil, func(d described) { // the level is about to rise
			for _, m := range d.Members {
				m.Report.SupportedFormatLevel, m.Report.MaxFormatLevel = 4, 4
			}
		}},
		{"", nil, func(d described) { link(d, "http://b:1") }},
		{"", nil, func(d described) { d.Members[1].Member.PeerURLs = []string{"https://b:1"} }},
		{"peers-without-tls", []string{"without TLS from m1, for example at http://b:1.", "Restart m1 when"},
			func(d described) { link(d, "https://b:1") }},
		{"peers-without-tls", []string{"member update m2 --peer-urls https://b:1"}, func(d described) { link(d, "http://b:1", "https://b:1") }},
	} {
		d := healthy(3)
		for _, m := range d.Members {
			m.Report.MaxFormatLevel = 3
		}
		d.FormatLevel, d.Members[0].Report.SupportedFormatLevel = 3, 3
		c.change(d)
		found := Examine([]Answer{{Description: d}}, nil)
		var checks []string
		for _, f := range found {
			checks = append(checks, f.Check)
		}
		if strings.Join(checks, " ") != c.check || slices.ContainsFunc(c.parts, func(p string) bool { return !strings.Contains(fmt.Sprint(found), p) }) {
			t.Errorf("want %q with %q, got %v", c.check, c.parts, found)
		}
	}
}
