package rebuild

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/member"
)

func TestSizeAfterSecondRebuild(t *testing.T) {
	backup := func(s *Source) { s.Kind, s.record.Predecessor = Archive, nil }
	for name, c := range map[string]struct {
		voters  int
		removed []member.ID
		source  []func(*Source)
		want    int
	}{
		"one voter has joined":      {voters: 1, want: 3},
		"two have joined":           {voters: 2, want: 3},
		"the missing were given up": {voters: 1, removed: []member.ID{restored.EndID}, want: 1},
		"a replica was removed":     {voters: 2, removed: []member.ID{7}, want: 3},
		"the cluster has grown":     {voters: 5, want: 5},
		"its own archive":           {voters: 2, source: []func(*Source){backup}, want: 3},
		"another cluster's archive": {voters: 2, source: []func(*Source){backup, foreign}, want: 2},
	} {
		own := dir(1, "1")
		own.record.Predecessor = &peerpb.Predecessor{Rebuild: &coorddpb.Rebuild{ExpectedVoters: 3, MarksEnd: true}}
		own.removed = c.removed
		own.members = nil
		for id := range member.ID(c.voters) {
			own.members = append(own.members, &member.Member{ID: id + 1})
		}
		state := *own
		for _, change := range c.source {
			change(&state)
		}
		r := &rebuilding{facts: facts{own: own, sources: []*Source{own, &state}}}
		if got := r.expectedVoters(&state, &state); got != c.want {
			t.Errorf("%s: got %d voters, want %d", name, got, c.want)
		}
	}
}

func TestExpectedVoters(t *testing.T) {
	at := func(id member.ID) []string { return []string{fmt.Sprintf("http://m%d:2380", uint64(id))} }
	// voters gives a source that many voters, and then a read replica.
	voters := func(n member.ID) func(*Source) {
		return func(s *Source) {
			s.members = nil
			for id := member.ID(1); id <= n+1; id++ {
				s.members = append(s.members, &member.Member{ID: id, PeerURLs: at(id), IsLearner: id > n, IsReplica: id > n})
			}
		}
	}
	wiped := &Source{Kind: Directory, Empty: true}
	for name, c := range map[string]struct {
		machine Machine
		own     *Source
		backup  *Source // nil if own is chosen
		want    int
	}{
		"grown":                    {Machine{PeerURLs: at(1), Expect: 3}, dir(1, "1", voters(5)), nil, 5},
		"shrunk":                   {Machine{PeerURLs: at(1), Expect: 5}, dir(1, "1", voters(3)), nil, 3},
		"grown since the backup":   {Machine{PeerURLs: at(1), Expect: 3}, dir(1, "11", voters(5)), backup(Archive, "1", voters(3)), 5},
		"shrunk since the backup":  {Machine{PeerURLs: at(1), Expect: 5}, dir(1, "11", voters(3)), backup(Archive, "1", voters(5)), 3},
		"the directory lags":       {Machine{PeerURLs: at(1), Expect: 3}, dir(1, "1", voters(3)), backup(Archive, "11", voters(5)), 5},
		"grown, and wiped":         {Machine{PeerURLs: at(1), Expect: 3}, wiped, backup(Archive, "1", voters(5)), 5},
		"wiped during a rebuild":   {Machine{PeerURLs: at(1), Expect: 3}, wiped, backup(Archive, "1", voters(1)), 3},
		"other machines":           {Machine{PeerURLs: at(9), Expect: 3}, wiped, backup(Archive, "1", voters(5)), 3},
		"other machines, no flag":  {Machine{PeerURLs: at(9)}, wiped, backup(Archive, "1", voters(5)), 5},
		"other machines, replica":  {Machine{PeerURLs: at(9), Replica: true}, wiped, backup(Archive, "1", voters(5)), 5},
		"read replica":             {Machine{PeerURLs: at(4)}, dir(4, "1", voters(3)), nil, 4},
		"replica that was a voter": {Machine{PeerURLs: at(3), Replica: true}, dir(3, "1", voters(3)), nil, 3},
	} {
		chosen := cmp.Or(c.backup, c.own)
		r := &rebuilding{Machine: c.machine, facts: facts{own: c.own, sources: []*Source{c.own, chosen}}}
		if got := r.expectedVoters(chosen, chosen); got != c.want {
			t.Errorf("%s: got %d voters, want %d", name, got, c.want)
		}
	}
}
