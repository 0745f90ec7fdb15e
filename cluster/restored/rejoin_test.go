package restored

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestAwaits(t *testing.T) {
	rebuild := &coorddpb.Rebuild{ExpectedVoters: 3}
	for _, url := range []string{"joined", "joining", "missing"} {
		rebuild.Voters = append(rebuild.Voters, &coorddpb.FormerVoter{PeerUrls: []string{url}})
	}
	peerInfo := &peerpb.InfoResponse{
		Predecessor: &peerpb.Predecessor{Rebuild: rebuild},
		Members: []*rpcpb.Member{
			{Name: "m1", PeerURLs: []string{"joined"}},
			{IsLearner: true, PeerURLs: []string{"joining"}},
		},
	}
	for url, want := range map[string]bool{"joined": false, "joining": true, "missing": true, "stranger": false} {
		if got := Awaits(peerInfo, []string{url}); got != want {
			t.Errorf("%s: got %t", url, got)
		}
	}
}

func TestUnfinished(t *testing.T) {
	for name, c := range map[string]struct {
		voters           int
		removed          []uint64
		release090, want bool
	}{
		"a voter is missing":        {voters: 2, want: true},
		"all have joined":           {voters: 3},
		"others were removed":       {voters: 2, removed: []uint64{7, 8}, want: true},
		"the missing were given up": {voters: 1, removed: []uint64{EndID}},
		"0.9.0 waits":               {voters: 1, removed: []uint64{7}, release090: true, want: true},
		"0.9.0 has given up":        {voters: 1, removed: []uint64{7, 8}, release090: true},
		"given up after 0.9.0":      {voters: 1, removed: []uint64{EndID}, release090: true},
	} {
		peerInfo := &peerpb.InfoResponse{Removed: c.removed, Members: slices.Repeat([]*rpcpb.Member{{}}, c.voters)}
		if got := Unfinished(peerInfo, &coorddpb.Rebuild{ExpectedVoters: 3, MarksEnd: !c.release090}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
