package splitbrain

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errtext"
)

// answerWith returns a peer info as the answer from a known address.
func answerWith(c *peerInfo) answer { return answer{URL: c.PeerUrls[0], Known: true, Info: c} }

// Our cluster has the machines 1 to 3, and an unrelated one has begun on machine 3.
func TestNamesakeOnlyRaisesTheAlarm(t *testing.T) {
	for name, x := range map[string]struct {
		alarm  bool
		change func(self, peer, other *peerInfo)
	}{
		"both serve":           {true, func(_, _, _ *peerInfo) {}},
		"it is empty":          {true, func(_, _, other *peerInfo) { other.Unused = true }},
		"ours is empty":        {true, func(self, peer, _ *peerInfo) { self.Unused, peer.Unused = true, true }},
		"it has an election":   {true, func(_, _, other *peerInfo) { other.Leader = 0 }},
		"ours has an election": {true, func(self, peer, _ *peerInfo) { self.Leader, peer.Leader = 0, 0 }},
		"it does not serve":    {false, func(_, _, other *peerInfo) { other.Leader, other.Served = 0, false }},
		"this member starts":   {false, func(self, _, _ *peerInfo) { self.Leader, self.Served = 0, false }},
		"ours has no quorum":   {false, func(self, peer, _ *peerInfo) { self.Leader, peer.Leader, peer.Served = 0, 0, false }},
		"another name":         {false, func(_, _, other *peerInfo) { other.Members[0].Name = "other" }},
		"the member is removed": {false, func(self, peer, _ *peerInfo) {
			self.Members, peer.Members = listOf(1, 2), listOf(1, 2)
		}},
		"only the peer knows of a move": {false, func(_, peer, _ *peerInfo) {
			peer.Members[2].PeerURLs = []string{urlOf(6)}
			peer.Changes++
		}},
	} {
		self, peer, other := infoOf(1, "good", "led"), infoOf(2, "good", "led"), clusterAt(9, 3, 4, 5)
		x.change(self, peer, other)
		d := decide(facts{self: self, answers: []answer{answerWith(peer), answerWith(other)}})
		if d != (decision{namesake: d.namesake}) || (d.alarm().kind == advice.SplitByNamesake) != x.alarm {
			t.Errorf("%s: %+v, want the alarm: %t, and nothing else", name, d, x.alarm)
		}
	}
}

// A member that has moved may still list the former addresses at its start.
func TestNamesakeAtMostAddressesStopsNobody(t *testing.T) {
	f := factsOf(1, "good", "starting", answerWith(clusterAt(9, 2, 3, 4)), answerWith(clusterAt(9, 3, 2, 4)))
	f.answers[0].Confirmed = true
	if d := decide(f); d != (decision{}) {
		t.Errorf("%+v", d)
	}
}

// The new cluster must warn, too, because the old one may run a release that does not.
func TestNamesakeThatCalls(t *testing.T) {
	const removal = "remove or move member 3 in the other cluster"
	for name, x := range map[string]struct {
		phase                   string
		verified, alarm, notice bool
	}{
		"with a certificate": {phase: "led", verified: true, alarm: true},
		"without one":        {phase: "led", notice: true},
		"without a quorum":   {phase: "leaderless", verified: true},
	} {
		caller := answerOf(1, "good", x.phase, false)
		caller.Verified = x.verified
		d := decide(facts{self: clusterAt(9, 3, 4, 5), answers: []answer{caller}})
		if d.verdict != Serve || strings.Contains(d.namesake.text, removal) != x.alarm || strings.Contains(d.notice.text, removal) != x.notice {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

// The alarm in a peer info keeps a replaced cluster out of quarantine, so a namesake must not put it there. Nor may a
// namesake make the alarm for a conflicting cluster look harmless.
func TestNamesakeBesideACompetitor(t *testing.T) {
	det := &Detector{o: Options{Self: func() *peerInfo { return infoOf(1, "good", "led") }}}
	for disk, conflict := range map[string]bool{"good": false, "successor": true} {
		f := factsOf(1, "good", "led", answerOf(2, disk, "led", true), answerWith(clusterAt(9, 3, 4, 5)))
		det.state.Store(&state{decision: decide(f)})
		if det.Info().Split != conflict || det.SplitNamesake() == conflict || strings.Contains(det.Split(), errtext.Namesake) == conflict {
			t.Errorf("%s: in the peer info: %t, only a namesake: %t, alarm %q", disk, det.Info().Split, det.SplitNamesake(), det.Split())
		}
	}
}
