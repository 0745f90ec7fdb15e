package doctor

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/dial"
)

func TestSlowDNSOfTheCommand(t *testing.T) {
	slow := dial.Delay{Name: "a.test", Took: 5 * time.Second, Unanswered: true}
	found := Examine([]Answer{{Endpoint: "a.test:2379", Err: context.DeadlineExceeded, Lookup: slow}}, nil)
	if len(found) != 2 || !strings.Contains(found[0].Next[0].Text, "Fix DNS on this machine") ||
		found[1].Seen != "DNS is slow on the machine of this command: the look-up of a.test had no result after 5.0 s." {
		t.Errorf("found %+v", found)
	}
}

func TestAwaitsLookup(t *testing.T) {
	for l, want := range map[*coorddpb.SlowLookup]bool{
		nil:                              false,
		{TookMs: 100, Unanswered: true}:  true,
		{TookMs: 100}:                    false,
		{TookMs: 1100, Unanswered: true}: false,
	} {
		members := []*coorddpb.MemberDescription{{}, {Report: &coorddpb.MemberReport{SlowLookup: l}}}
		if AwaitsLookup([]Answer{{}, {Description: &coorddpb.DescribeResponse{Members: members}}}) != want {
			t.Errorf("%v: want %v", l, want)
		}
	}
}
