package doctor

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/base/advice"
	"github.com/coordd/coordd/internal/base/errtext"
)

// The kind chooses the next step, whatever the text says. Only without a known kind does the text count.
func TestKindChoosesTheNextStep(t *testing.T) {
	for kind, want := range map[advice.Kind]string{
		advice.QuarantinedForEmpty:    "coordd rebuild --data-dir /data --use /data",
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

// Doctor reaches only the cluster that began empty. It must not send the member with the real data there.
func TestRealDataAtTheAddressOfAMember(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report, d.Members[2].Member.PeerURLs = nil, []string{"http://m3:2380"}
	for _, m := range d.Members[:2] {
		m.Report.Links[1] = &coorddpb.Link{To: 3, Error: "peer: member 1 of cluster 7 called member a of cluster 8: check"}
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
