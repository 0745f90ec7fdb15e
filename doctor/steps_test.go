package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/protocol/errtext"
)

// The steps have the values that the reports know, and those that give up data come last.
func TestSteps(t *testing.T) {
	const position = "00000000000000ab-9-00000001"
	archive := func(d *described, location string) *coorddpb.Archive {
		for _, m := range d.Members {
			m.Report.Backups.Archive = &coorddpb.Archive{Location: location, Url: location}
		}
		d.Members[0].Report.Backups.Archive.Position = position
		return d.Members[0].Report.Backups.Archive
	}
	loseQuorum := func(d *described) {
		d.Members[1].Report, d.Members[2].Report = nil, nil
		d.Members[0].Report.Setup.DataDir = "/data"
	}
	expect := func(d *described, n uint32) {
		for _, m := range d.Members {
			m.Report.Setup.Founders = n
		}
	}
	for name, c := range map[string]struct {
		voters       int
		flags, check string
		change       func(d *described, m2 *report)
		inOrder      []string
		lacks        string
	}{
		"late disk": {3, "", "stands-aside", func(d *described, m2 *report) {
			archive(d, "/it's; here")
			m2.Aside, m2.Setup.DataDir = errtext.NotedSuccessor, "/data"
		}, []string{`coordd backup list '/it'\''s; here'`, "late at /data hides", "take the newest data of that cluster", "#undo-a-restore", "coordd overrule --data-dir /data"}, "backup choose"},
		"old replica": {3, "", "stands-aside", func(d *described, m2 *report) {
			d.Members[1].Member.IsLearner, d.Members[1].Member.IsReplica, m2.Aside = true, true, errtext.RunningSuccessor
		}, []string{"start it as a new read replica"}, "overrule"},
		"restored from this one": {3, "", "stands-aside", func(_ *described, m2 *report) {
			m2.Aside = errtext.RunningSuccessor
		}, []string{"so keep it", "Only if you want the old data of m2 back, although", "#undo-a-restore"}, "its data,"},
		"restored from the other": {3, "", "stands-aside", func(_ *described, m2 *report) { m2.Aside = errtext.Predecessor },
			[]string{"One member is enough", "overrule --dry-run", "overrule --data-dir"}, "restored from this one"},
		"rejoin was forgotten": {3, "", "stands-aside", func(_ *described, m2 *report) { m2.Aside = errtext.GivenUp },
			[]string{"To finish the rebuild", "overrule --data-dir", "coordd rejoin", "was a mistake"}, "Either cluster"},
		"other cluster at the address": {3, "", "member-down", func(d *described, _ *report) {
			d.Members[2].Report, d.Members[2].Member.ClientURLs = nil, []string{"m3"}
			for _, m := range d.Members[:2] {
				m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
			}
		}, []string{"another cluster runs", "coordd doctor --endpoints m3", "coordd rejoin", "member remove m3"}, "check the network"},
		"namesake": {3, "", "split", func(_ *described, m2 *report) { m2.Split = errtext.Namesake },
			[]string{"before you stop or remove", "snapshot save", "Only if they are separate", "remove that member"}, "undo-a-restore"},
		"namesake and rival": {3, "", "split", func(d *described, m2 *report) {
			d.Members[0].Report.Split, m2.Split = errtext.Namesake, "two"
		}, []string{"Choose one cluster"}, "separate services"},
		"namesake at the address": {3, "", "member-down", func(d *described, m2 *report) {
			d.Members[2].Report, m2.Split = nil, errtext.Namesake
			for _, m := range d.Members[:2] {
				m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
			}
		}, []string{"the finding split"}, "coordd rejoin"},
		"split by a note": {3, "", "split", func(d *described, m2 *report) {
			archive(d, "/archive")
			m2.Split = errtext.NotedSuccessor
		}, []string{"snapshot save", "backup list /archive", "go on with its data", "coordd backup choose /archive --position " + position}, "POSITION"},
		"split without an archive": {3, "", "split", func(_ *described, m2 *report) { m2.Split = "two" }, []string{"snapshot save"}, "backup choose"},
		"shared archive": {3, "--secret-file s", "archive-shared", func(d *described, _ *report) {
			a := archive(d, "/archive")
			a.Shared, a.Recipients = true, 1
		}, []string{"backup list /archive", "coordd revert --all --dry-run",
			"--from-backup /archive --position OTHER_POSITION --identity-file IDENTITY_FILE --endpoints m1 --secret-file s",
			"coordd backup choose /archive --position " + position}, "URL"},
		"fork in a bucket": {3, "", "archive-fork", func(d *described, _ *report) {
			a := archive(d, "s3://b/p")
			a.Fork, a.Position = true, ""
		}, []string{"backup list s3://b/p", "Take the last restore point", "backup choose s3://b/p --position POSITION"}, "--identity-file"},
		"bucket with parameters": {3, "", "archive-fork", func(d *described, _ *report) {
			a := archive(d, "s3://b/p")
			a.Fork, a.Url = true, "s3://b/p?endpoint=https://minio:9000&region=r"
		}, []string{"backup choose 's3://b/p?endpoint=https://minio:9000&region=r' --position " + position}, "add them"},
		"recovery": {3, "", "quorum-lost", func(d *described, _ *report) { loseQuorum(d) }, []string{"coordd rebuild --data-dir /data"}, "--secret-file"},
		"check before a start or a recovery": {3, "", "quorum-lost", func(d *described, _ *report) { loseQuorum(d) },
			[]string{"If nobody has rebuilt", "start m2 and m3", "coordd rebuild", "somebody has rebuilt or restored"},
			"backup list"},
		"check of the archive before a start": {3, "", "quorum-lost", func(d *described, _ *report) {
			archive(d, "/archive")
			loseQuorum(d)
		}, []string{"If nobody has rebuilt", "start m2 and m3", "somebody has rebuilt or restored", "coordd backup list /archive"}, "coordd recover"},
		"rebuild with an archive": {3, "", "quorum-lost", func(d *described, _ *report) {
			archive(d, "/archive")
			loseQuorum(d)
		}, []string{"coordd rebuild --data-dir /data --backup-url /archive --dry-run", "EACH other machine", "ONE", "coordd rejoin"}, "--force"},
		"rebuild with a damaged survivor": {3, "", "quorum-lost", func(d *described, _ *report) {
			loseQuorum(d)
			d.Members[0].Report.Damage = "a checksum is wrong"
		}, []string{"coordd rebuild --data-dir /data --dry-run"}, "--force"},
		"lost quorum of pods": {3, "", "quorum-lost", func(d *described, _ *report) {
			loseQuorum(d)
			d.Members[0].Report.ContainerPid = 1
		}, []string{"docs/helm.md"}, "--data-dir"},
		"full store with a retention": {3, "", "alarm-nospace", func(d *described, m2 *report) {
			d.Alarms = []*coorddpb.StoredAlarm{{Type: "NOSPACE", MemberId: 2}}
			m2.Space.AutoCompaction = true
			m2.Samples[len(m2.Samples)-1].UsedBytes = m2.Space.QuotaBytes
		}, []string{"compaction --now --physical --command-timeout 10m", "Wait a few seconds", "coordd alarm list",
			"compact again"}, "disarm"},
		"recovery with the secret": {3, "--secret-file s", "quorum-lost", func(d *described, _ *report) { loseQuorum(d) },
			[]string{"coordd rebuild --data-dir /data --secret-file s"}, "SECRET_FILE"},
		"recovery with credentials": {3, "--credentials c", "quorum-lost", func(d *described, _ *report) { loseQuorum(d) },
			[]string{"coordd rebuild --data-dir /data --secret-file SECRET_FILE"}, "coordd recover"},
		"replacement": {4, "", "even-voters", func(d *described, _ *report) { expect(d, 3) },
			[]string{"m1, m2, m3 and m4", "member remove OLD_MEMBER", "add another member"}, "promote"},
		"one of five is gone":  {4, "", "even-voters", func(d *described, _ *report) { expect(d, 5) }, []string{"add another member"}, "member remove"},
		"one of three is gone": {2, "", "even-voters", func(*described, *report) {}, []string{"add another member"}, "member remove"},
		"names of members": {3, "", "clients-pass-as-members", func(_ *described, m2 *report) {
			m2.Setup.ClientsPassAsMembers = true
			m2.Setup.Certificates = []*coorddpb.Certificate{{File: "/ca.pem", Authority: true}, {File: "/peer.pem", Subject: "CN=two"}}
		}, []string{`m2 has "CN=two" in /peer.pem.`}, "ca.pem"},
		"replica without entries": {4, "--secret-file s", "member-behind", func(d *described, _ *report) {
			d.Members[0].Member.ClientURLs, d.Members[3].Member.IsLearner, d.Members[3].Member.IsReplica = []string{"m1"}, true, true
			for _, s := range d.Members[3].Report.Samples {
				s.CommitIndex, s.AppliedIndex = 50, 50
			}
		}, []string{"coordd move-leader m2 --endpoints m1 --secret-file s"}, "m3"},
	} {
		d := healthy(c.voters)
		c.change(d, d.Members[1].Report)
		found := Examine([]Answer{{Endpoint: "m1", Description: d}}, strings.Fields(c.flags))
		i := slices.IndexFunc(found, func(f Finding) bool { return f.Check == c.check })
		if i < 0 {
			t.Errorf("%s: no finding %s in %v", name, c.check, found)
			continue
		}
		steps := fmt.Sprint(found[i].Next)
		rest, ok := steps, !strings.Contains(steps, c.lacks)
		for _, part := range c.inOrder {
			if ok {
				_, rest, ok = strings.Cut(rest, part)
			}
		}
		if !ok {
			t.Errorf("%s: want %q in this order and no %q, got %s", name, c.inOrder, c.lacks, steps)
		}
	}
}

// An endpoint of another cluster splits the writes of a client only if it is not quarantined.
func TestOldDiskAmongTheEndpoints(t *testing.T) {
	old := healthy(1)
	old.Header.ClusterId, old.Origin = 8, 0xab
	answers := []Answer{{Endpoint: "old", Description: old}, {Endpoint: "m1", Description: healthy(3)}}
	if found := Examine(answers, nil); len(found) != 1 || found[0].Check != "different-clusters" || !strings.Contains(found[0].Seen, "origin 00000000000000ab") ||
		!strings.Contains(fmt.Sprint(found[0].Next), "coordd doctor --endpoints m1") {
		t.Errorf("while it serves: %+v", found)
	}
	old.Members[0].Report.Aside = errtext.RunningSuccessor
	if found := Examine(answers, nil); len(found) != 1 || found[0].Check != "stands-aside" {
		t.Errorf("while it stands aside: %+v", found)
	}
}

// An old disk at the address of a member is one fault, whether or not its endpoint is asked.
func TestOldDiskAtTheAddressOfAMember(t *testing.T) {
	serving, old := healthy(3), healthy(1)
	serving.Members[2].Report, serving.Members[2].Member.PeerURLs = nil, []string{"http://m3:2380"}
	for _, m := range serving.Members[:2] {
		m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
	}
	old.Header.ClusterId, old.Members[0].Report.Aside = 8, errtext.RunningSuccessor
	for _, c := range []struct{ oldURL, checks, trouble string }{
		{"http://m3:2380", "stands-aside", "stands aside"},
		{"http://m9:2380", "stands-aside member-down", "has data of another cluster"},
		{"", "member-down", "has data of another cluster"},
	} {
		answers := []Answer{{Endpoint: "m1", Description: serving}}
		if old.Members[0].Report.Setup.PeerUrls = []string{c.oldURL}; c.oldURL != "" {
			answers = append(answers, Answer{Endpoint: "old", Description: old})
		}
		var checks []string
		for _, f := range Examine(answers, nil) {
			if checks = append(checks, f.Check); f.Severity != Broken || !strings.Contains(fmt.Sprint(f.Next), "coordd rejoin") {
				t.Errorf("%q: got %+v", c.oldURL, f)
			}
		}
		s, _ := SummarizeAll(answers)
		if strings.Join(checks, " ") != c.checks || s.Members[2].Trouble != c.trouble || s.Condition != Degraded ||
			s.Working != 2 || s.Members[2].Answers {
			t.Errorf("%q: got the findings %q and %+v", c.oldURL, checks, s)
		}
	}
}

func TestNoRestartOfNamesake(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report = nil
	for _, m := range d.Members[:2] {
		m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
	}
	if !Summarize(d).Members[2].MayRestart {
		t.Error("a member with an old disk may not restart")
	}
	d.Members[0].Report.Split = errtext.Namesake
	if Summarize(d).Members[2].MayRestart {
		t.Error("the machine of another cluster may restart")
	}
}

func TestExpiringCAIsOneFinding(t *testing.T) {
	d := healthy(3)
	for _, m := range d.Members {
		for _, file := range []string{"peer.pem", "client.pem"} {
			ca := &coorddpb.Certificate{Subject: "root", File: file, Authority: true, ExpiryUnixMs: now + 5*day.Milliseconds()}
			m.Report.Setup.Certificates = append(m.Report.Setup.Certificates, ca)
		}
	}
	const want = `On m1, m2 and m3, the certificate "root" in peer.pem and client.pem expires in 5 days.`
	if found := Examine([]Answer{{Description: d}}, nil); len(found) != 1 || found[0].Seen != want {
		t.Errorf("got %+v", found)
	}
	if s := Summarize(d); s.Condition != Healthy || fmt.Sprint(s.Urgent) != "[certificate-expires]" {
		t.Errorf("got %+v", s)
	}
}
