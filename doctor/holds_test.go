package doctor

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestHolds(t *testing.T) {
	sends := func(d lagging) { d.sends(100, 0, 0) }
	down := func(d lagging) { d.Members[1].Report = nil }
	for _, c := range []struct {
		check, seen string
		hold        *coorddpb.Hold
		change      func(lagging)
	}{
		{"member-down", "m1 holds 600 MiB of entries for it.", &coorddpb.Hold{HeldBytes: 600 << 20}, down},
		{"member-down", "m2 needs a snapshot because of x.", &coorddpb.Hold{NeedsSnapshot: true, Reason: "of x"}, down},
		{"member-behind", "more. m1 holds 600 MiB", &coorddpb.Hold{HeldBytes: 600 << 20}, func(d lagging) { d.applies(5000) }},
		{"member-catching-up", "m2 needs a snapshot because of x.", &coorddpb.Hold{Reason: "of x"}, sends},
		{"snapshots-repeat", "after this one, because of x.", &coorddpb.Hold{NeedsSnapshot: true, Reason: "of x"}, sends},
	} {
		d := newLagging()
		c.change(d)
		c.hold.Member, d.Members[0].Report.Holds = 2, []*coorddpb.Hold{c.hold}
		found := Examine([]Answer{{Description: d.DescribeResponse}}, nil)
		if len(found) == 0 || found[0].Check != c.check || !strings.Contains(found[0].Seen, c.seen) {
			t.Errorf("want %s with %q, got %+v", c.check, c.seen, found)
		}
	}
}
