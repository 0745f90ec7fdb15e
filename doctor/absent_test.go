package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/protocol/errtext"
)

func TestCrashingVoter(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report.Crashes = 2
	if found := Examine([]Answer{{Description: d}}, nil); len(found) > 0 || Summarize(d).Condition != Healthy {
		t.Errorf("after two crashes: %+v", found)
	}
	d.Members[2].Report.Crashes = 3
	found, s := Examine([]Answer{{Description: d}}, nil), Summarize(d)
	if len(found) != 1 || found[0].Check != "member-crashes" || s.Condition != Degraded || s.Tolerates != 0 ||
		s.Members[0].MayRestart || s.Members[1].MayRestart || !s.Members[2].MayRestart {
		t.Errorf("after three crashes: %+v, %+v", found, s)
	}
}

// Past crashes never make a serving cluster look as if it had no quorum, or as if nobody could be restarted.
func TestPastCrashesOnlyWarn(t *testing.T) {
	for _, c := range []struct {
		members    string // a voter works (w), has crashed (c) or is down (d); r is a read replica
		working    int
		mayRestart string
	}{
		{"c", 1, ""},
		{"ccc", 2, "m1 m2 m3"},
		{"wcc", 2, "m2 m3"},
		{"cccr", 2, "m1 m2 m3 m4"},
		{"wcd", 2, "m3"},
		{"wwwcc", 3, "m4 m5"},
		{"wwccd", 3, "m3 m4 m5"},
	} {
		d := healthy(len(c.members))
		for i, m := range d.Members {
			switch c.members[i] {
			case 'c':
				m.Report.Crashes = manyCrashes
			case 'd':
				m.Report = nil
			case 'r':
				m.Member.IsLearner, m.Member.IsReplica = true, true
			}
		}
		s := Summarize(d)
		var may []string
		for _, m := range s.Members {
			if m.MayRestart {
				may = append(may, m.Name)
			}
		}
		if s.Working != c.working || s.Tolerates != 0 || strings.Join(may, " ") != c.mayRestart {
			t.Errorf("%s: %d voters work, %d may fail and %v may restart, want %d, 0 and %s", c.members, s.Working, s.Tolerates, may, c.working, c.mayRestart)
		}
	}
}

func TestWaitingMembers(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report, d.Members[2].Member.ClientURLs = nil, []string{"http://m3:2379"}
	answers := []Answer{{Description: d}, {Endpoint: "m3:2379", Err: errors.New(errs.NotReady + "the disk is full: make room")}}
	AddRefusals(answers)
	found := Examine(answers, nil)
	if len(found) != 1 || found[0].Check != "member-waits" || !strings.Contains(found[0].Seen, "the disk is full: make room") {
		t.Errorf("with a refusal at the endpoint: %+v", found)
	}
	if got := Summarize(d).Members[2].Trouble; got != "waits: the disk is full" {
		t.Errorf("got the state %q", got)
	}

	d.Members[1].Report = nil
	if text := fmt.Sprint(Examine(answers, nil)); !strings.Contains(text, "start m2 with its data, and fix why m3 must wait") {
		t.Errorf("with a member that is down: %s", text)
	}
	d.Members[1].Waiting = &coorddpb.Waiting{Reason: "it has backups", Empty: true}
	if text := fmt.Sprint(Examine(answers, nil)); strings.Contains(text, "start m2") || !strings.Contains(text, "m2 runs, but has no data") ||
		!strings.Contains(text, "it has backups") {
		t.Errorf("with a member without data: %s", text)
	}
	d.Members[1].Waiting = &coorddpb.Waiting{Reason: errtext.RestoredWaits + ": m1 belongs to a cluster"}
	if text := fmt.Sprint(Examine(answers, nil)); strings.Contains(text, "coordd rebuild") || !strings.Contains(text, "done for m2, but not for m1") {
		t.Errorf("with a restored member: %s", text)
	}
}

// Other files have filled the disk of an idle voter, which raises no alarm.
func TestQuorumDoesNotRelyOnAFullDisk(t *testing.T) {
	d := healthy(3)
	d.Members[2].Report.Space.FreeBytes = 0
	if s := Summarize(d); fmt.Sprint(s.DegradedBy) != "[disk-full]" || s.Tolerates != 0 || s.Members[0].MayRestart || !s.Members[2].MayRestart {
		t.Errorf("got %+v", s)
	}
}

// An initial member that has never run here may have the only copy of an earlier cluster's data.
func TestOnlyAnAddedMemberIsToldToStartEmpty(t *testing.T) {
	for added, want := range map[bool]string{true: "a new data directory", false: "the data directory that it has"} {
		d := healthy(3)
		m := d.Members[2]
		m.Report, m.Member.Name, m.Member.IsLearner, m.Promoting = nil, "", added, added
		found := Examine([]Answer{{Description: d}}, nil)
		if len(found) != 1 || found[0].Check != "member-never-started" || !strings.Contains(found[0].Next[0].Text, want) {
			t.Errorf("added %t: got %+v", added, found)
		}
	}
}
