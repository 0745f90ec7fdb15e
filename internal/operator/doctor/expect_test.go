package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// startedWith returns voters at the addresses m1, m2 and so on, which have the given --expect and --join.
func startedWith(voters int, expect uint32, join string) *coorddpb.DescribeResponse {
	d := healthy(voters)
	for _, m := range d.Members {
		m.Member.PeerURLs = []string{"http://" + m.Member.Name}
		m.Report.Setup = &coorddpb.Setup{Joins: join != "", Founders: expect, Join: strings.Fields(join)}
	}
	return d
}

func TestOutdatedExpect(t *testing.T) {
	for _, c := range []struct {
		voters int
		expect uint32
		join   string
		want   bool
	}{{5, 3, "all", true}, {5, 5, "all", false}, {5, 0, "all", false}, {4, 3, "all", false}, {5, 3, "", false}} {
		found := fmt.Sprint(Examine([]Answer{{Description: startedWith(c.voters, c.expect, c.join)}}, nil))
		for _, text := range []string{"join-outdated", "--expect 5", "The restart can wait"} {
			if strings.Contains(found, text) != c.want {
				t.Errorf("%+v, %q: %s", c, text, found)
			}
		}
	}
}

func TestSettingsAfter(t *testing.T) {
	for name, c := range map[string]struct {
		voters      int
		join, after string
		newVoter    uint64
		want        string
	}{
		"removal":         {3, "m1 m2 m3", "m1 m2", 0, "set --join m1,m2 on all members and --expect 2 on"},
		"new voter":       {3, "m1 m2 m3", "m1 m2 m3 m4", 4, "set --join m1,m2,m3,m4 on all members and --expect 4"},
		"new address":     {3, "m1 m2 m3", "m1 m2 x", 0, "set --join m1,m2,x on all members. The restarts can wait"},
		"one DNS name":    {3, "all", "m1 m2", 0, "set --expect 2 on"},
		"read replica":    {3, "m1 m2 m3", "m1 m2 m3 m4", 0, ""},
		"fits again":      {4, "m1 m2 m3", "m1 m2 m3", 0, ""},
		"initial cluster": {3, "", "m1 m2", 0, ""},
	} {
		var after []*rpcpb.Member
		for i, host := range strings.Fields(c.after) {
			after = append(after, &rpcpb.Member{ID: uint64(i + 1), PeerURLs: []string{"http://" + host}, IsLearner: i >= c.voters})
		}
		got := SettingsAfter(startedWith(c.voters, 3, c.join), after, c.newVoter)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		// Running members contact the addresses in their --join, and take a restored cluster there for a rival.
		if warns := strings.Contains(got, "no other cluster"); warns != (name == "removal" || name == "new address") {
			t.Errorf("%s: warns of the former address: %t", name, warns)
		}
		if got := SettingsAfter(nil, after, c.newVoter); got != "" {
			t.Errorf("%s, without a description: %q", name, got)
		}
	}
}
