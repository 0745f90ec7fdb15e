package doctor

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errtext"
)

// The kind chooses the next step, whatever the text says. Only without a known kind does the text count.
func TestKindChoosesTheNextStep(t *testing.T) {
	for kind, want := range map[advice.Kind]string{
		advice.QuarantinedForSeparate: "coordd backup open /data",
		advice.QuarantinedForGivenUp:  "coordd overrule --dry-run --data-dir /data",
		advice.QuarantinedEmpty:       "coordd rejoin --data-dir /data",
		"of-a-later-release":          "coordd rejoin --data-dir /data",
	} {
		d := healthy(1)
		r := d.Members[0].Report
		r.Setup.DataDir = "/data"
		r.Aside = errtext.RunningSuccessor + ". Advice for the log"
		r.AsideConflict = &coorddpb.Conflict{Kind: string(kind), Reason: "the facts"}
		found := Examine([]Answer{{Description: d}}, nil)
		if len(found) != 1 || found[0].Next[0].Command != want || strings.Contains(found[0].Seen, "Advice") {
			t.Errorf("%s: got %+v", kind, found)
		}
	}
}

// Doctor reaches only the cluster of the wiped members. It must not send the member with the real data there.
func TestRealDataAtTheAddressOfAMember(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report, d.Members[2].Member.PeerURLs = nil, []string{"http://m3:2380"}
	for _, m := range d.Members[:2] {
		m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
		m.Report.Contested = "a text"
		m.Report.ContestedConflict = &coorddpb.Conflict{
			Kind:           string(advice.ContestedByQuarantined),
			OtherPeerUrl:   "http://m3:2380",
			OtherClientUrl: "http://m3:2379",
		}
	}
	found := Examine([]Answer{{Description: d}}, nil)
	if len(found) != 1 || found[0].Check != "stands-aside" || found[0].Severity != Broken || len(found[0].Next) != 1 ||
		found[0].Next[0].Command != "coordd doctor --endpoints http://m3:2379" {
		t.Errorf("got %+v", found)
	}
}

// The archive or a snapshot may be newer than a quarantined member, so rebuild must see them, and make the choice.
func TestRebuildOfAQuarantinedMemberSeesAllSources(t *testing.T) {
	for _, kind := range []advice.Kind{
		advice.Quarantined,
		advice.QuarantinedForSeparate,
		advice.QuarantinedForSuccessor,
		advice.QuarantinedForNoted,
	} {
		d := healthy(1)
		r := d.Members[0].Report
		r.Setup.DataDir, r.Setup.BackupDir = "/data", "/backups"
		r.Aside, r.AsideConflict = "a text", &coorddpb.Conflict{Kind: string(kind)}
		var rebuilds int
		for _, step := range Examine([]Answer{{Description: d}}, nil)[0].Next {
			rebuild := strings.HasPrefix(step.Command, "coordd rebuild")
			if rebuild {
				rebuilds++
			}
			if strings.Contains(step.Command, "--use") || strings.Contains(step.Command, "--backup-dir /backups") != rebuild {
				t.Errorf("%s: got %q", kind, step.Command)
			}
		}
		if rebuilds == 0 {
			t.Errorf("%s: no step rebuilds", kind)
		}
	}
}

func TestRealDataOnAReadReplica(t *testing.T) {
	d := healthy(3)
	for _, m := range d.Members {
		m.Report.Contested = "a text"
		m.Report.ContestedConflict = &coorddpb.Conflict{
			Kind:           string(advice.ContestedByStranded),
			OtherPeerUrl:   "http://r1:2380",
			OtherClientUrl: "http://r1:2379",
		}
	}
	found := Examine([]Answer{{Description: d}}, nil)
	if len(found) != 1 || found[0].Check != "place-contested" || Summarize(d).Condition != Degraded ||
		found[0].Next[0].Command != "coordd doctor --endpoints http://r1:2379" {
		t.Errorf("got %+v, and the condition %v", found, Summarize(d).Condition)
	}

	// With both endpoints, the first step must not be a rejoin either.
	replica := healthy(1)
	replica.Header.ClusterId = 8
	replica.Members[0].Member.PeerURLs = []string{"http://r1:2380"}
	replica.Members[0].Report.Setup.DataDir = "/r1"
	found = Examine([]Answer{{Description: d}, {Description: replica}}, nil)
	if len(found) != 1 || found[0].Next[0].Command != "coordd backup open /r1" {
		t.Errorf("with both endpoints: got %+v", found)
	}
}

// The cluster of the wiped members has the same ids, and so gets the report of the quarantined member, too.
func TestQuarantinedMemberIsReportedOnce(t *testing.T) {
	empty, survivor := seenBy(1, 3), seenBy(3, 3)
	empty.Origin, survivor.Origin = 1, 2
	empty.Members[2].Report.Aside, survivor.Members[2].Report.Aside = "a text", "a text"
	found := Examine([]Answer{{Description: empty}, {Description: survivor}}, nil)
	if len(found) != 1 || found[0].Check != "stands-aside" {
		t.Errorf("got %+v", found)
	}
}
