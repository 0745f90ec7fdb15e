package splitbrain

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
)

// clusterAt returns the peer info of the first member of a cluster that serves. Its member ids are its own.
func clusterAt(origin uint64, machines ...uint64) *peerInfo {
	c := infoOf(machines[0], "good", "led")
	c.ClusterId, c.Origin, c.Members = origin, origin, listOf(machines...)
	for _, m := range c.Members {
		m.ID += 100 * origin
	}
	c.MemberId, c.Leader = c.Members[0].ID, c.Members[0].ID
	return c
}

// restoredAt is like clusterAt for a cluster that has begun with the data of another one.
func restoredAt(from *peerInfo, origin uint64, machines ...uint64) *peerInfo {
	c := clusterAt(origin, machines...)
	c.Predecessor = &peerpb.Predecessor{Origin: from.Origin}
	inPlace := false
	for _, m := range from.Members {
		inPlace = inPlace || lists(c.Members, m)
	}
	for _, m := range from.Members {
		was := proto.CloneOf(m)
		if was.Name = ""; !inPlace {
			was.PeerURLs = nil
		}
		c.Predecessor.Members = append(c.Predecessor.Members, was)
	}
	return c
}

func TestOnlyProofMakesACompetitor(t *testing.T) {
	first := clusterAt(1, 1, 2, 3)
	second := restoredAt(first, 2, 1, 2, 3)
	moved := func(c *peerInfo, machines ...uint64) *peerInfo {
		next := clusterAt(c.Origin, machines...)
		next.Predecessor = c.Predecessor
		return next
	}
	withID := func(c *peerInfo, id uint64) *peerInfo { c.ClusterId = id; return c }
	withReplica := clusterAt(1, 1, 2, 3, 4)
	withReplica.Members[3].IsLearner = true
	stillJoins := moved(first, 1, 2, 4)
	stillJoins.Configured = []string{urlOf(3)}
	for name, x := range map[string]struct {
		self, other *peerInfo
		conflict    bool
	}{
		"drill on a retired machine":                {moved(second, 1, 2, 4), restoredAt(moved(second, 1, 2, 4), 3, 3), false},
		"the same from an older snapshot":           {moved(second, 1, 2, 4), restoredAt(second, 3, 3), false},
		"that drill finds production":               {restoredAt(second, 3, 3), moved(second, 1, 2, 4), false},
		"drill on the machine of a retired replica": {restoredAt(withReplica, 3, 4), first, false},
		"production still lists the drill":          {restoredAt(first, 3, 3), stillJoins, true},
		"restored beside an earlier drill":          {restoredAt(first, 2, 1, 2, 4), restoredAt(moved(first, 1, 2, 4), 3, 3), false},
		"equal cluster id at former addresses":      {moved(second, 4, 5, 6), withID(clusterAt(9, 1, 2, 3), 2), false},
		"namesake at a lost member's address":       {first, clusterAt(9, 3, 4, 5), false},
		"restored on one machine of three":          {restoredAt(first, 2, 3), first, true},
		"restored separately on two machines":       {restoredAt(first, 2, 1), restoredAt(first, 3, 2), true},
		"the predecessor returns after a move":      {moved(second, 4, 5, 6), first, true},
		"old disks meet their second successor":     {moved(first, 2, 1, 3), restoredAt(second, 3, 1), true},
		"the same at the address of a replica":      {withReplica, restoredAt(restoredAt(withReplica, 2, 4), 3, 4), true},
		"unrelated cluster lists our own address":   {first, clusterAt(9, 2, 1, 4), true},
	} {
		a := answer{URL: x.other.PeerUrls[0], Known: true, Confirmed: true, Info: x.other}
		if d := decide(facts{self: x.self, answers: []answer{a}}); d.split.exists() != x.conflict {
			t.Errorf("%s, while serving: %+v, want a rival: %t", name, d, x.conflict)
		}
		if x.self.Predecessor != nil && x.other.Predecessor != nil {
			shared := facts{self: x.self, answers: []answer{a}}.withSuccessors([]Successor{{Origin: x.other.Origin}})
			if d := decide(shared); d.split.exists() != x.conflict {
				t.Errorf("%s, with a shared archive: %+v, want a rival: %t", name, d, x.conflict)
			}
		}
		starting := proto.CloneOf(x.self)
		starting.Served, starting.Leader = false, 0
		if d := decide(facts{self: starting, answers: []answer{a}}); !x.conflict && d != (decision{}) {
			t.Errorf("%s, at a start: %+v", name, d)
		}
	}
}

// The members of a cluster that serves keep calling the address of a member that it has lost.
func TestNewClusterAtAReusedAddress(t *testing.T) {
	for name, x := range map[string]struct {
		caller *peerInfo
		leader bool
		want   Verdict
	}{
		"it lists one of three": {clusterAt(1, 1, 2, 3), true, Serve},
		"it has no leader":      {clusterAt(1, 1, 2, 3), false, Quarantine},
		"it lists two of three": {clusterAt(1, 1, 2, 3, 4, 6), true, Quarantine},
	} {
		self := clusterAt(9, 3, 4, 5)
		self.Blank, self.Unused, self.Served, self.Leader = true, true, false, 0
		if !x.leader {
			x.caller.Leader = 0
		}
		if d := decide(facts{self: self, fresh: true, ownID: true, answers: []answer{{URL: urlOf(1), Info: x.caller}}}); d.verdict != x.want {
			t.Errorf("%s: %+v, want verdict %d", name, d, x.want)
		}
	}
}
