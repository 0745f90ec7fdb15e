package splitbrain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

func urlOf(machine uint64) string { return fmt.Sprintf("http://m%d:2380", machine) }

func listOf(machines ...uint64) (members []*rpcpb.Member) {
	for _, m := range machines {
		members = append(members, &rpcpb.Member{ID: m, Name: fmt.Sprint("m", m), PeerURLs: []string{urlOf(m)}})
	}
	return members
}

// The disks that a machine can have, and the phases of its member.
var (
	disks  = []string{"good", "lagging", "forked", "sole copy", "sole fork", "wiped", "wiped sole", "refounded", "successor", "unrelated", "remover"}
	phases = []string{"starting", "leaderless", "led", "quarantined"}
)

// infoOf returns the peer info of a machine. The good cluster has the machines 1 to 3.
func infoOf(machine uint64, disk, phase string) *peerInfo {
	c := &peerInfo{
		ClusterId: 7, Origin: 70, MemberId: machine, Process: machine, PeerUrls: []string{urlOf(machine)}, Members: listOf(1, 2, 3),
		Changes: 4, Revision: 50, AppliedIndex: 20, Spans: []*peerpb.Span{{Term: 2, First: 2, Last: 20}},
		Served: phase == "leaderless" || phase == "led", Aside: phase == "quarantined",
	}
	if c.Idle = !c.Served; phase == "led" {
		c.Leader = machine
	}
	if strings.Contains(disk, "sole") {
		c.Members, c.Changes = listOf(machine), 0
	}
	switch disk {
	case "lagging", "sole copy":
		c.AppliedIndex, c.Spans[0].Last = 10, 10
	case "forked", "sole fork":
		c.Spans = []*peerpb.Span{{Term: 2, First: 2, Last: 10}, {Term: 3, First: 11, Last: 20}}
	case "wiped", "wiped sole":
		c.Unused, c.Changes, c.Origin, c.AppliedIndex, c.Spans = true, 0, 71, 1, nil
		if !c.Served {
			c.Blank, c.Origin = true, 0
			for _, m := range c.Members {
				m.Name = ""
			}
		}
	case "refounded":
		c.Origin, c.Members = 72+machine, listOf(machine)
	case "successor":
		c.ClusterId, c.Origin, c.Members = 80+machine, 80+machine, listOf(machine)
		c.Predecessor = &peerpb.Predecessor{Origin: 70, Members: listOf(1, 2, 3)}
	case "unrelated":
		c.ClusterId, c.Origin, c.Members = 90+machine, 90+machine, listOf(machine)
		c.Members[0].Name = "other"
	case "remover":
		c.Members, c.Removed = listOf(2, 3), []uint64{1}
	}
	return c
}

func answerOf(machine uint64, disk, phase string, known bool) answer {
	return answer{URL: urlOf(machine), Known: known, Confirmed: phase == "led", Info: infoOf(machine, disk, phase)}
}

func factsOf(machine uint64, disk, phase string, answers ...answer) facts {
	self := infoOf(machine, disk, phase)
	return facts{self: self, fresh: self.Blank, dir: "dir", answers: answers}
}

// The invariants of the package comment hold for every combination of three machines.
func TestAllCombinations(t *testing.T) {
	testenv.SkipLong(t)
	options := func(machine uint64) map[string]answer {
		all := map[string]answer{"silent": {URL: urlOf(machine), Known: true, Err: errors.New("down")}}
		for _, disk := range disks {
			for _, phase := range phases {
				all[disk+" "+phase] = answerOf(machine, disk, phase, true)
				all[disk+" "+phase+" caller"] = answerOf(machine, disk, phase, false)
			}
		}
		return all
	}
	seconds, thirds, seen := options(2), options(3), map[Verdict]int{}
	for _, disk := range disks[:len(disks)-1] {
		for _, phase := range phases[:3] {
			f := factsOf(1, disk, phase)
			for second, a := range seconds {
				for third, b := range thirds {
					if second > third {
						continue
					}
					f.answers = []answer{a, b}
					d := decide(f)
					seen[d.verdict]++
					if broken := brokenBy(f, d); broken != "" {
						t.Fatalf("%s %s, with %s and %s: %s: %+v", disk, phase, second, third, broken, d)
					}
				}
			}
		}
	}
	if len(seen) != int(Leave)+1 {
		t.Errorf("not all verdicts occur: %v", seen)
	}
}

// brokenBy returns the invariant that a decision breaks, or "".
func brokenBy(f facts, d decision) string {
	some := func(is func(answer) bool) bool {
		return clusterView(f.answers).has(func(a answer) bool { return a.Info != nil && is(a) })
	}
	self, reversed := f.self, f
	reversed.answers = []answer{f.answers[1], f.answers[0]}
	sameSide := func(a answer) bool { _, is := f.sideOf(a.Info); return is && len(a.Info.Members) == 3 }
	intruder := len(self.Members) == 1 && self.Predecessor == nil && self.Members[0].Name == "m1" &&
		some(func(a answer) bool { return len(a.Info.Members) == 3 && a.Info.Members[0].Name == "m1" })
	switch {
	case d.verdict != Serve && !d.reason.exists(), strings.Contains(d.reason.text+d.split.text, "delete"):
		return "a verdict has a safe reason"
	case decide(reversed).verdict != d.verdict:
		return "the order of the answers does not matter"
	case d.verdict == Leave && !f.fresh && !some(func(a answer) bool {
		return a.Known && a.Info.Origin == self.Origin && slices.Contains(a.Info.Removed, 1)
	}):
		return "only its own cluster removes a member"
	case self.Leader != 0 && !self.Unused && d.verdict != Serve && d.verdict != Leave && !(intruder && some(confirmed)):
		return "a side that serves is never quarantined, unless it is an intruder"
	case !self.Unused && (d.verdict != Serve || d.split.exists()) && !intruder && !some(func(a answer) bool { return a.Known || a.Info.Origin == self.Origin }):
		return "without evidence, nothing changes"
	case d.verdict >= Wait && len(self.Members) == 3 && !self.Unused && !some(ofSuccessor) && !some(func(a answer) bool { return len(a.Info.Members) > 1 && !sameSide(a) }) &&
		some(sameSide) && !some(func(a answer) bool { return len(a.Info.Removed) > 0 }):
		return "a majority is never quarantined for a lone member that is no successor"
	case d.verdict < Wait && !d.split.exists() && !some(func(a answer) bool { return sameIdentity(a.Info, self) }) &&
		some(func(a answer) bool { return a.Known && a.Confirmed && !a.Info.Unused && claims(a.Info, self) }):
		return "a member is quarantined for a rival that serves, or raises the alarm"
	case d.verdict == Quarantine:
		f.self = proto.CloneOf(self)
		f.self.Aside, f.self.Served, f.self.Leader, f.self.Idle = true, false, 0, true
		f.answers, f.conflict = nil, d.conflict
		if decide(f).verdict != Quarantine {
			return "silence ends nothing"
		}
	}
	return ""
}

func TestVerdicts(t *testing.T) {
	at := func(machine uint64, disk, phase string) answer { return answerOf(machine, disk, phase, true) }
	chosen := factsOf(1, "successor", "starting", at(2, "good", "led"))
	chosen.overruled, chosen.answers[0].Info.Overruled = []sideID{{Cluster: 7, Origin: 70}}, []*peerpb.Side{{ClusterId: 81, Origin: 81}}
	unrecorded := at(1, "refounded", "led") // it was recovered by a release that stores no predecessor
	unrecorded.Info.Revision = 4_000_000_000_000
	unpublished := at(2, "good", "led")
	unpublished.Info.Members[0].Name = ""
	for name, x := range map[string]struct {
		f     facts
		want  Verdict
		split bool
	}{
		"new majority":                   {f: factsOf(1, "wiped", "starting", at(2, "wiped", "starting")), want: Serve},
		"second successor boots":         {f: factsOf(1, "successor", "starting", at(2, "successor", "led")), want: Quarantine},
		"two successors meet":            {f: factsOf(1, "successor", "led", at(2, "successor", "led")), want: Serve, split: true},
		"operator has chosen anew":       {f: chosen, want: Wait},
		"written founder, any caller":    {f: factsOf(1, "refounded", "led", answerOf(2, "good", "led", false)), want: Quarantine},
		"the caller has no leader":       {f: factsOf(1, "refounded", "led", answerOf(2, "good", "leaderless", false)), want: Serve},
		"the caller never ran here":      {f: factsOf(1, "refounded", "starting", unpublished), want: Serve},
		"written old copy of founder":    {f: factsOf(1, "sole fork", "led", at(2, "good", "led")), want: Quarantine},
		"boots after written founder":    {f: factsOf(1, "good", "starting", at(2, "refounded", "led")), want: Serve},
		"boots after written old copy":   {f: factsOf(1, "good", "starting", at(2, "sole fork", "led")), want: Serve},
		"written founder continues":      {f: factsOf(1, "good", "led", at(2, "refounded", "led")), want: Serve, split: true},
		"successor without a record":     {f: facts{self: unrecorded.Info, answers: []answer{at(2, "good", "led")}}, want: Serve, split: true},
		"boots after that successor":     {f: factsOf(2, "good", "starting", unrecorded), want: Quarantine},
		"new minority":                   {f: factsOf(1, "wiped", "starting"), want: Wait},
		"wiped member":                   {f: factsOf(1, "wiped", "starting", at(2, "wiped", "starting"), at(3, "good", "starting")), want: Leave},
		"wiped founder, any caller":      {f: factsOf(1, "wiped sole", "starting", answerOf(2, "good", "leaderless", false)), want: Quarantine},
		"empty founder serves already":   {f: factsOf(1, "wiped sole", "led", answerOf(2, "good", "led", false)), want: Quarantine},
		"majority beside empty founder":  {f: factsOf(1, "good", "starting", at(2, "wiped sole", "led")), want: Serve},
		"old copy of founder":            {f: factsOf(1, "sole copy", "starting", answerOf(2, "good", "led", false)), want: Join},
		"absent from the list of a copy": {f: factsOf(1, "good", "leaderless", at(2, "sole copy", "led")), want: Serve},
		"removed":                        {f: factsOf(1, "good", "leaderless", at(2, "remover", "led")), want: Leave},
		"removed, but needed":            {f: factsOf(1, "good", "leaderless", at(2, "remover", "leaderless")), want: Serve},
		"old member boots":               {f: factsOf(1, "good", "starting", at(2, "successor", "starting"), at(3, "good", "starting")), want: Quarantine},
		"successor boots with them":      {f: factsOf(1, "successor", "starting", at(2, "good", "starting"), at(3, "good", "starting")), want: Wait},
		"they are quarantined":           {f: factsOf(1, "successor", "starting", at(2, "good", "quarantined"), at(3, "good", "starting")), want: Serve},
		"they have a leader":             {f: factsOf(1, "successor", "starting", at(2, "good", "led")), want: Quarantine},
		"election beside successor":      {f: factsOf(1, "good", "leaderless", at(2, "successor", "led"), at(3, "good", "leaderless")), want: Serve, split: true},
		"restart during a split":         {f: factsOf(1, "good", "starting", at(2, "refounded", "led"), at(3, "good", "leaderless")), want: Serve, split: true},
		"minority of a fork":             {f: factsOf(1, "good", "leaderless", at(2, "forked", "led"), at(3, "forked", "led")), want: Quarantine},
		"rival without a quorum":         {f: factsOf(1, "good", "starting", at(2, "forked", "leaderless")), want: Serve},
		"address of a lost member":       {f: factsOf(1, "good", "starting", at(2, "unrelated", "led")), want: Serve},
		"smaller side starts together":   {f: factsOf(1, "refounded", "starting", at(2, "good", "starting"), at(3, "good", "starting")), want: Wait},
		"larger side starts together":    {f: factsOf(2, "good", "starting", at(1, "refounded", "starting"), at(3, "good", "starting")), want: Serve},
	} {
		if d := decide(x.f); d.verdict != x.want || d.split.exists() != x.split {
			t.Errorf("%s: %+v, want verdict %d, alarm %t", name, d, x.want, x.split)
		}
	}
}

func TestEmptyMajorityWaitsBesideEtcd(t *testing.T) {
	for err, want := range map[error]Verdict{ErrEtcd: Wait, errors.New("down"): Serve} {
		d := decide(factsOf(1, "wiped", "starting", answerOf(2, "wiped", "starting", true), answer{URL: urlOf(3), Known: true, Err: err}))
		if d.verdict != want || want == Wait && !strings.Contains(d.reason.text, "--data-dir") {
			t.Errorf("%v: %+v", err, d)
		}
	}
}

// A member that lags has not applied the addition of a new member yet.
func TestNewMemberLeavesOnlyIfItWasRemoved(t *testing.T) {
	for _, removed := range [][]uint64{nil, {1}} {
		other := answerOf(2, "remover", "leaderless", true)
		other.Info.Removed = removed
		if d := decide(factsOf(1, "wiped", "starting", other)); (d.verdict == Leave) != (removed != nil) {
			t.Errorf("with the removed members %v: got %+v", removed, d)
		}
	}
}
