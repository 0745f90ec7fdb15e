package splitbrain

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/protocol/errtext"
)

// releasedTexts returns what release 0.8.0 has made of the facts in exampleProblems.
func releasedTexts(t *testing.T) (texts map[string]string) {
	t.Helper()
	file := must.Get(os.ReadFile("../../protocol/errtext/testdata/conflicts-0.8.0.json"))(t)
	if err := json.Unmarshal(file, &texts); err != nil {
		t.Fatal(err)
	}
	return texts
}

func exampleProblems() map[string]problem {
	at := func(disk string) answer { return answerOf(2, disk, "led", true) }
	good, restored := factsOf(1, "good", "starting"), factsOf(1, "successor", "starting")
	rebuilt, learner := factsOf(1, "successor", "starting"), factsOf(1, "good", "starting")
	rebuilt.self.Predecessor.Rebuild = &coorddpb.Rebuild{GivenUp: []uint64{70}}
	learner.self.Members[0].IsLearner = true
	noted := answer{URL: "/archive", Noted: true, Info: &peerInfo{Origin: 81}}
	det := &Detector{o: Options{Archive: "/archive"}}
	return map[string]problem{
		"fork":         good.quarantinedFor(at("forked"), sideID{Fork: 3}),
		"sibling":      restored.quarantinedFor(at("successor"), sideID{}),
		"successor":    good.quarantinedFor(at("successor"), sideID{}),
		"predecessor":  restored.quarantinedFor(at("good"), sideID{}),
		"given up":     rebuilt.quarantinedFor(at("good"), sideID{}),
		"noted":        good.quarantinedFor(noted, sideID{}),
		"same ids":     good.quarantinedFor(at("refounded"), sideID{}),
		"other ids":    good.quarantinedFor(at("unrelated"), sideID{}),
		"empty":        factsOf(1, "wiped", "led").quarantinedFor(at("good"), sideID{}),
		"copy":         good.copied(urlOf(4), false),
		"split":        good.splitBy(at("successor"), sideID{}),
		"noted split":  good.sharedWith(noted),
		"namesake":     good.namesakeAnswers(at("unrelated"), good.self.Members[1]),
		"contested":    good.contestedBy(at("successor"), sideID{}),
		"later":        det.describeLater(&[]Successor{{Origin: 81}}),
		"behind":       good.behind(30),
		"learner":      learner.behind(30),
		"removed":      good.removed(),
		"lost files":   good.bootstrapped("has taken part in this cluster before"),
		"foreign":      good.foreign(at("unrelated")),
		"two restores": restored.foreign(answerOf(1, "successor", "led", true)),
	}
}

// A text without a kind, as in a stored record or in the result of Status, gets the same advice as the facts.
func TestKindsAgreeWithTheFallback(t *testing.T) {
	released, problems := releasedTexts(t), exampleProblems()
	for general, names := range map[advice.Kind]string{
		advice.Quarantined: "fork,successor,predecessor,given up,noted,same ids,other ids,empty,copy",
		advice.Split:       "split,noted split,namesake",
		advice.Contested:   "contested,later",
		advice.VoterBehind: "behind",
	} {
		for name := range strings.SplitSeq(names, ",") {
			p := problems[name]
			for _, text := range []string{released[name], p.text} {
				if kind, reason := errtext.Conflict(general, text); kind != p.kind || !strings.HasPrefix(p.reason, reason) {
					t.Errorf("%s: the fallback has %s and %q, the member %s and %q", name, kind, reason, p.kind, p.reason)
				}
			}
		}
	}
}

// written returns the answer of a wiped machine whose cluster has taken writes. The good cluster has 49.
func written(machine uint64, writes int64) answer {
	a := answerOf(machine, "wiped", "led", true)
	a.Info.Unused = writes == 0
	a.Info.Revision = 1 + writes
	a.Info.Spans = []*peerpb.Span{{Term: 2, First: 2, Last: 3 + uint64(writes)}}
	return a
}

func dated(c *peerInfo, firstWriteMs int64) {
	c.Contents = &peerpb.Contents{Keys: 1, BeganEmpty: true, FirstWriteMs: firstWriteMs, LastWriteMs: firstWriteMs}
}

// Two of three machines were wiped, and serve. The third one boots with the real data, whose first write was at 1000.
func TestRealDataMeetAnEmptyCluster(t *testing.T) {
	for name, x := range map[string]struct{ writes, firstWriteMs int64 }{
		"no write":                 {0, 0},
		"one write":                {1, 2000},
		"one write to an old one":  {1, 0},
		"more writes than we have": {500, 2000},
		"more writes, no times":    {500, 0},
		"its clock is behind":      {1, 500},
	} {
		f := factsOf(1, "good", "starting", written(2, x.writes), written(3, x.writes))
		dated(f.self, 1000)
		for _, a := range f.answers {
			if x.firstWriteMs != 0 {
				dated(a.Info, x.firstWriteMs)
			}
		}
		d := decide(f)
		bothSides := fmt.Sprintf("(here: %v; there: %v)", lineage.ProfileOf(f.self), lineage.ProfileOf(f.answers[0].Info))
		if d.verdict != Quarantine || d.reason.kind != advice.QuarantinedForSeparate ||
			strings.Contains(d.reason.text, "coordd rejoin") || !strings.HasSuffix(d.reason.reason, bothSides) {
			t.Errorf("%s: got %+v", name, d)
		}

		// The wiped members say where the real data are.
		survivor := answerOf(1, "good", "quarantined", true)
		d = decide(facts{self: written(2, x.writes).Info, answers: []answer{survivor, written(3, x.writes)}})
		if d.verdict != Serve || !d.contested || d.notice.kind != advice.ContestedByQuarantined || d.notice.peerURL != urlOf(1) {
			t.Errorf("%s, at a wiped member: got %+v", name, d)
		}
	}
}

// The reverse: a wiped member must not be told to stop the real one.
func TestEmptyMemberMeetsRealData(t *testing.T) {
	for writes, want := range map[int64]advice.Kind{
		0:   advice.QuarantinedEmpty,
		1:   advice.QuarantinedForSeparate,
		500: advice.QuarantinedForSeparate,
	} {
		self, other := written(1, writes).Info, answerOf(2, "good", "led", true)
		dated(self, 2000)
		dated(other.Info, 1000)
		p := facts{self: self}.quarantinedFor(other, sideID{})
		if p.kind != want || strings.Contains(p.text, "overrule") || !strings.Contains(p.reason, "here: 1 key") {
			t.Errorf("%d writes: got %+v", writes, p)
		}
	}
}

func TestReasonInTheRecord(t *testing.T) {
	conflict := answerOf(2, "good", "led", true)
	old := record{Conflict: &conflict, Reason: releasedTexts(t)["predecessor"]}
	oldFacts, _, _ := strings.Cut(old.Reason, ". ")
	// A full stop in a path does not end the reason.
	p := facts{self: conflict.Info, dir: "/No. 1"}.copied(urlOf(4), false)
	current := record{Original: urlOf(4)}
	current.explain(p)
	for want, r := range map[Bar]record{
		{advice.QuarantinedForPredecessor, oldFacts}: old,
		{advice.QuarantinedCopy, p.reason}:           current,
	} {
		dir := t.TempDir()
		if err := store(vfs.OS(), dir, r); err != nil {
			t.Fatal(err)
		}
		if got := must.Get(WhyBarred(vfs.OS(), dir))(t); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// All voters were wiped, and serve. A read replica, whose address they do not know, contacts them with the real data.
func TestReadReplicaOfWipedVoters(t *testing.T) {
	for name, x := range map[string]struct {
		change func(self, replica *peerInfo)
		warns  bool
	}{
		"another cluster id":  {func(_, _ *peerInfo) {}, true},
		"quarantined":         {func(self, c *peerInfo) { c.ClusterId, c.Aside = self.ClusterId, true }, true},
		"it has no writes":    {func(_, c *peerInfo) { c.Unused = true }, false},
		"it has a leader":     {func(_, c *peerInfo) { c.Leader = 3 }, false},
		"ours was rebuilt":    {func(self, _ *peerInfo) { self.Revision = raisedRevision }, false},
		"one reused machine":  {func(_, c *peerInfo) { copy(c.Members, listOf(1, 5, 6)) }, false},
		"only reused address": {func(_, c *peerInfo) { c.Members[0].Name, c.Members[1].Name = "a", "b" }, false},
	} {
		self, replica := written(1, 1).Info, answerOf(4, "good", "starting", false)
		replica.Info.ClusterId, replica.Info.Members = 8, listOf(1, 2, 3, 4)
		replica.Info.Members[3].IsLearner = true
		x.change(self, replica.Info)
		d := decide(facts{self: self, answers: []answer{written(2, 1), written(3, 1), replica}})
		warns := d.notice.kind == advice.ContestedByStranded && d.notice.peerURL == urlOf(4)
		if d.verdict != Serve || d.alarm().exists() || d.contested != x.warns || warns != x.warns {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}
