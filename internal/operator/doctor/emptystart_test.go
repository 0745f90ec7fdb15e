package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestEmptyStart(t *testing.T) {
	snapshot := func(path string, origin, index uint64) *coorddpb.EarlierSnapshot {
		return &coorddpb.EarlierSnapshot{Path: path, Position: &coorddpb.LogPosition{Origin: origin, Index: index}}
	}
	for name, c := range map[string]struct {
		m1, m2  *coorddpb.EarlierSnapshot
		command string
	}{
		"the last position on any machine": {snapshot("/z", 1, 20), snapshot("/a", 1, 30), "coordd rebuild --data-dir /m2 --use /a"},
		"two clusters need a choice":       {snapshot("/z", 1, 20), snapshot("/a", 2, 30), "coordd backup open /z"},
		"the own cluster":                  {snapshot("/z", ownOrigin, 20), snapshot("/a", ownOrigin, 30), ""},
	} {
		d := healthy(3)
		d.Origin = ownOrigin
		d.Members[0].Report.Backups.Earlier = []*coorddpb.EarlierSnapshot{c.m1}
		d.Members[1].Report.Backups.Earlier = []*coorddpb.EarlierSnapshot{c.m2}
		d.Members[1].Report.Setup.DataDir = "/m2"
		found, s := Examine([]Answer{{Description: d}}, nil), Summarize(d)
		if c.command == "" && len(found) == 0 && s.EmptyStart == "" {
			continue
		}
		if len(found) != 1 || found[0].Next[0].Command != c.command || s.Condition != Degraded || s.EmptyStart != found[0].Seen {
			t.Errorf("%s: got %+v and %+v", name, found, s)
		}
	}
}

// The member of another cluster may have the only real data.
func TestNoRejoinToEmptyStart(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report = nil
	for _, m := range d.Members[:2] {
		m.Report.Links[1] = &coorddpb.Link{To: 3, ErrorKind: "other-cluster", Error: "any words"}
		m.Report.Backups.Earlier = []*coorddpb.EarlierSnapshot{{Path: "/a", Position: at(20, 2, 20)}}
	}
	if f := Examine([]Answer{{Description: d}}, nil)[0]; f.Check != "member-down" || strings.Contains(fmt.Sprint(f.Next), "rejoin") {
		t.Errorf("%+v", f)
	}
}

// An archive that staging shares has two earlier clusters, which must not be offered in the same words.
func TestLaterTimelineIsOfferedWithAWarning(t *testing.T) {
	e := new(exam)
	e.adopt([]Answer{{Description: healthy(1)}})
	next := e.emptyStartSteps(e.self, []*coorddpb.ArchiveTimeline{{Position: "first"}, {Position: "second"}})
	for i, want := range map[int]string{1: "the earliest cluster", 2: "may be staging"} {
		if !strings.Contains(next[i].Text, want) {
			t.Errorf("step %d lacks %q: %+v", i, want, next[i])
		}
	}
}
