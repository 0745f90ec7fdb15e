package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestSiteFindings(t *testing.T) {
	type described = *coorddpb.DescribeResponse
	far := func(member int, ms int64) func(described) {
		return func(d described) { d.Members[member].Report.Links[0].RoundTripUs = ms * 1000 }
	}
	for _, c := range []struct {
		change func(described)
		want   string
	}{
		{far(1, 100), ""},
		{far(1, 140), "timeouts-too-short advice.*Restart m1, m2 and m3 with --heartbeat-interval 200 --election-timeout 2000"},
		{far(1, 300), "timeouts-too-short urgent.*from m2 to m1 takes 300 ms"},
		{far(3, 200), ""},
		{far(3, 300), "timeouts-too-short urgent.*Restart m4 with"},
		{func(d described) { d.Members[3].Report.Lagging = true }, "replica-lags urgent.*m4"},
		{func(d described) {
			d.Members[1].Report.LeftBehind = []*coorddpb.FormerReplica{{Name: "r1", PeerUrls: []string{"http://r1:2380"}}}
		}, "replica-left-behind advice.*r1 at http://r1:2380 was left behind"},
		{func(d described) { d.Members[3].Report.LeaderPriority = 1 }, ""},
		{func(d described) { d.Members[1].Report.LeaderPriority = 1 }, "leader-not-preferred advice.*move-leader m2"},
		{func(d described) { d.Members[1].Report.LeaderPriority, d.Members[1].Report.UptimeMs = 1, 60_000 }, ""},
	} {
		d := healthy(4)
		d.Members[3].Member.IsLearner, d.Members[3].Member.IsReplica = true, true
		d.FormatLevel = 4
		for _, m := range d.Members {
			m.Report.ElectionTimeoutMs, m.Report.SupportedFormatLevel, m.Report.MaxFormatLevel = 1000, 4, 4
		}
		c.change(d)
		found := Examine([]Answer{{Endpoint: "m1", Description: d}}, nil)
		begin, rest, _ := strings.Cut(c.want, ".*")
		if text := fmt.Sprint(found); (len(found) == 0) != (c.want == "") || !strings.Contains(text, begin) || !strings.Contains(text, rest) {
			t.Errorf("want %q, got %s", c.want, text)
		}
	}
}

func TestNewLeaderForAReplica(t *testing.T) {
	for down, want := range []string{"move-leader m2", "move-leader m3", "repair the other voters"} {
		d := healthy(4)
		d.Members[3].Member.IsLearner, d.Members[3].Member.IsReplica = true, true
		for _, s := range d.Members[3].Report.Samples {
			s.CommitIndex, s.AppliedIndex = 50, 50
		}
		for _, m := range d.Members[1:][:down] {
			m.Report.HangingDisk = "the disk hangs"
		}
		c := newCluster(d)
		if got := c.catchUp(c.members[3]).summary().Next; !strings.Contains(got, want) {
			t.Errorf("with %d voters in trouble: %s", down, got)
		}
	}
}
