package doctor

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

// While voters are missing, nothing advises to fit the settings or the members to the smaller cluster.
func TestUnfinishedRebuild(t *testing.T) {
	d := healthy(2)
	leader := d.Members[0].Report
	leader.Setup.Joins = true
	leader.Setup.Founders = 3
	leader.Setup.Join = []string{"10.0.0.3:2380"}
	leader.Rebuild = &coorddpb.Rebuild{
		Unfinished:     true,
		ExpectedVoters: 3,
		Missing:        []*coorddpb.FormerVoter{{Name: "m3", PeerUrls: []string{"http://10.0.0.3:2380"}}},
	}
	found := Examine([]Answer{{Description: d}}, nil)
	if len(found) != 1 || !strings.Contains(found[0].Seen, "2 of 3 voters. Missing: m3 at http://10.0.0.3:2380.") {
		t.Errorf("the findings are %v", found)
	}
	if s := Summarize(d); s.Condition != Degraded || s.Rebuild == nil {
		t.Errorf("the summary is %+v", s)
	}
}
