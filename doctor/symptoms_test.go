package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/coorddpb"
)

const (
	slowDisk    = coorddpb.Symptom_SLOW_DISK
	starved     = coorddpb.Symptom_STARVED
	slowNetwork = coorddpb.Symptom_SLOW_NETWORK
	slowLink    = coorddpb.Symptom_SLOW_LINK
	downLink    = coorddpb.Symptom_LINK_DOWN
)

// ward is the description of voters that compare each other. Its methods add faults.
type ward struct {
	*coorddpb.DescribeResponse
	fitness *coorddpb.Fitness // of all voters
}

func newWard(n int) ward {
	w := ward{healthy(n), new(coorddpb.Fitness)}
	for _, m := range w.Members {
		m.Report.Fitness, m.Report.ElectionTimeoutMs, m.Report.SupportedFormatLevel = w.fitness, 1000, 5
		m.Report.MaxFormatLevel, w.fitness.Compared = 5, append(w.fitness.Compared, m.Member.ID)
	}
	return w
}

func (w ward) report(id uint64) *coorddpb.MemberReport { return w.Members[id-1].Report }

func (w ward) show(kind coorddpb.Symptom_Kind, id, other uint64) *coorddpb.Symptom {
	s := &coorddpb.Symptom{Kind: kind, Member: id, Other: other, DelayUs: 300_000, UsualUs: 2000, AgeMs: 20_000}
	w.fitness.Symptoms = append(w.fitness.Symptoms, s)
	return s
}

func (w ward) move(kind coorddpb.Symptom_Kind, from uint64) {
	cause := &coorddpb.Symptom{Kind: kind, Member: from, DelayUs: 400_000}
	w.fitness.Moves = append(w.fitness.Moves, &coorddpb.LeaderMove{Cause: cause, To: 1, Term: 2, AgeMs: 18_000})
}

func (w ward) slowSyncs(ids ...uint64) {
	for _, id := range ids {
		w.report(id).Samples[2].WalSyncs, w.report(id).Samples[2].WalSyncUs = 10, 2e6
	}
}

// block lets the connections from a member to others fail.
func (w ward) block(reversed bool, from uint64, to ...uint64) {
	for _, l := range w.report(from).GetLinks() {
		if slices.Contains(to, l.To) {
			l.Connected, l.Reversed, l.Error = reversed, reversed, "i/o timeout"
		}
	}
}

// examine returns the summary and the findings, and fails unless they agree.
func (w ward) examine(t rapid.TB) (Summary, []Finding) {
	s, found := Summarize(w.DescribeResponse), Examine([]Answer{{Description: w.DescribeResponse}}, nil)
	if bad := slices.ContainsFunc(found, func(f Finding) bool { return f.Severity != Advice }); bad == (s.Condition == Healthy) {
		t.Errorf("%s, but %+v", s.Condition, found)
	}
	for _, fault := range s.Faults {
		if !slices.ContainsFunc(found, func(f Finding) bool { return f.Seen == fault.Evidence && strings.HasPrefix(f.Means, fault.Response) }) {
			t.Errorf("no finding for %+v", fault)
		}
	}
	return s, found
}

var faultCases = map[string]struct {
	checks, mayRestart, text string
	change                   func(w ward)
}{
	"young symptom":           {"", "m1 m2 m3", "", func(w ward) { w.show(starved, 3, 0).AgeMs = 4000 }},
	"young link down":         {"", "m2 m3", "", func(w ward) { w.show(downLink, 2, 3).AgeMs = 1000 }},
	"unknown member and kind": {"", "m1 m2 m3", "", func(w ward) { w.show(starved, 9, 0); w.show(99, 2, 0) }},
	"slow disk":               {"disk-slow", "m3", "for 20 s, writes to the WAL of m3 took 300 ms, against 2 ms", func(w ward) { w.show(slowDisk, 3, 0); w.slowSyncs(3) }},
	"all disks slow":          {"disk-slow disk-slow disk-slow", "m1 m2 m3", "Writes may wait", func(w ward) { w.slowSyncs(1, 2, 3) }},
	"two disks slow":          {"disk-slow disk-slow", "m2 m3", "", func(w ward) { w.slowSyncs(2, 3) }},
	"slow and behind":         {"disk-slow", "m3", "", func(w ward) { w.show(slowDisk, 3, 0); w.report(3).Samples[2].AppliedIndex = 90 }},
	"slow, then hanging":      {"disk-hangs", "m3", "", func(w ward) { w.show(slowDisk, 3, 0); w.report(3).HangingDisk = "it hangs" }},
	"slow beside a dead one":  {"member-down disk-slow", "m2", "Writes may wait for m3", func(w ward) { w.show(slowDisk, 3, 0); w.Members[1].Report = nil }},
	"leader stays":            {"disk-slow", "m1", "It still leads, because it must.", func(w ward) { w.show(slowDisk, 1, 0); w.fitness.Stays = "it must" }},
	"preferred":               {"disk-slow", "m3", "--leader-priority prefers m3", func(w ward) { w.show(slowDisk, 3, 0); w.report(3).LeaderPriority = 1 }},
	"moved":                   {"member-starved", "m3", "18 s ago from m3 to m1", func(w ward) { w.show(starved, 3, 0); w.move(coorddpb.Symptom_SILENT, 3) }},
	"moved and cured":         {"leader-moved", "m1 m2 m3", "prefers m3", func(w ward) { w.move(slowDisk, 3); w.report(3).LeaderPriority = 1 }},
	"starved explains the rest": {"member-starved", "m3", "", func(w ward) {
		w.show(starved, 3, 0)
		w.show(slowLink, 1, 3)
		w.slowSyncs(3)
		w.report(1).Links[1].RoundTripUs = 500_000
	}},
	"disk has recovered": {"", "m1 m2 m3", "", func(w ward) {
		s := w.report(3).Samples
		s[0].AgeMs, s[1].WalSyncs, s[1].WalSyncUs, s[2].WalSyncs, s[2].WalSyncUs = 50_000, 1, 20e6, 50, 20.1e6
	}},
	"starved without a report": {"member-starved", "m3", "no report from m3", func(w ward) { w.show(starved, 3, 0).AgeMs, w.Members[2].Report = 1000, nil }},
	"starved, then dead": {"member-down", "m3", "from m3 to m1", func(w ward) {
		w.show(starved, 3, 0)
		w.move(starved, 3)
		w.Members[2].Report, w.fitness.Compared = nil, []uint64{1, 2}
	}},
	"the answering one loses packets": {"network-slow", "", "no report from m2 and m3", func(w ward) {
		w.show(slowNetwork, 1, 0)
		w.Members[1].Report, w.Members[2].Report = nil, nil
	}},
	"slow link":        {"link-slow", "m2 m3", "between m2 and m3", func(w ward) { w.show(slowLink, 3, 2); w.show(slowLink, 2, 3) }},
	"all links of one": {"network-slow", "m3", "m3 has a slow network", func(w ward) { w.show(slowLink, 1, 3); w.show(slowLink, 2, 3) }},
	"silent link":      {"member-unreachable", "m2 m3", "get no answer", func(w ward) { w.show(downLink, 2, 3) }},
	"closed link":      {"member-unreachable", "m2 m3", "i/o timeout", func(w ward) { w.show(downLink, 2, 3); w.block(false, 2, 3); w.block(false, 3, 2) }},
	"cannot dial":      {"member-unreachable", "m1 m2 m3", "m3 cannot reach m1 and m2", func(w ward) { w.block(true, 3, 1, 2) }},
	"cannot accept":    {"member-unreachable", "m1 m2 m3", "in the other direction", func(w ward) { w.block(true, 1, 3); w.block(true, 2, 3) }},
	"cut off": {"member-unreachable", "m3", "m3 sends its clients", func(w ward) {
		w.block(false, 3, 1, 2)
		w.block(false, 1, 3)
		w.block(false, 2, 3)
		w.report(3).CutOff = "no answer"
	}},
	"cut off with open links": {"member-cut-off", "m3", "no answer", func(w ward) { w.report(3).CutOff, w.report(3).Absent = "no answer", "it waits" }},
}

// One fault is one finding, and decides which members may be restarted.
func TestFaults(t *testing.T) {
	for name, c := range faultCases {
		t.Run(name, func(t *testing.T) {
			w := newWard(3)
			c.change(w)
			s, found := w.examine(t)
			var checks, mayRestart []string
			for _, f := range found {
				checks = append(checks, f.Check)
			}
			for _, m := range s.Members {
				if m.MayRestart {
					mayRestart = append(mayRestart, m.Name)
				}
			}
			if strings.Join(checks, " ") != c.checks || strings.Join(mayRestart, " ") != c.mayRestart || !strings.Contains(fmt.Sprint(found), c.text) {
				t.Errorf("may restart %v; %+v", mayRestart, found)
			}
		})
	}
}

// The endpoint of a starved member answers too late, which is no second fault.
func TestEndpointOfSlowMember(t *testing.T) {
	w := newWard(3)
	w.show(starved, 3, 0)
	w.Members[2].Member.ClientURLs = []string{"http://m3:2379"}
	if found := Examine([]Answer{{Description: w.DescribeResponse}, {Endpoint: "m3:2379", Err: context.Canceled}}, nil); len(found) != 1 {
		t.Errorf("%+v", found)
	}
}

// Of five voters with a slow one, any may be restarted: three fast ones remain.
func TestRestartOneOfFive(t *testing.T) {
	w := newWard(5)
	w.show(starved, 5, 0)
	if s, _ := w.examine(t); slices.ContainsFunc(s.Members, func(m Member) bool { return !m.MayRestart }) {
		t.Errorf("%+v", s.Members)
	}
}

// Status and doctor agree for any mix of faults, and their texts stay printable.
func TestFaultsAgree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWard(rapid.IntRange(2, 5).Draw(t, "voters"))
		w.Members[1].Member.Name = "\x1b[2J"
		id := rapid.Uint64Range(1, uint64(len(w.Members)))
		for range rapid.IntRange(0, 5).Draw(t, "faults") {
			a, b, kind := id.Draw(t, "member"), id.Draw(t, "other"), coorddpb.Symptom_Kind(rapid.IntRange(0, 5).Draw(t, "kind"))
			switch fault := rapid.IntRange(0, 5).Draw(t, "fault"); {
			case fault == 0:
				w.block(rapid.Bool().Draw(t, "reversed"), a, b)
			case fault == 1 && a > 1:
				w.Members[a-1].Report = nil
			case fault == 2 && w.report(a) != nil:
				w.report(a).CutOff = "no answer"
			case fault == 3:
				w.move(kind, a)
			default:
				w.show(kind, a, b).AgeMs = rapid.SampledFrom([]int64{1000, 9000}).Draw(t, "age")
			}
		}
		if text := fmt.Sprint(w.examine(t)); strings.Contains(text, "\x1b") {
			t.Errorf("%q", text)
		}
	})
}
