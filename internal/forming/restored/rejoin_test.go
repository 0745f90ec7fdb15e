package restored

import (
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
	peerInfo.Removed = []uint64{2, 3}
	if Awaits(peerInfo, []string{"missing"}) {
		t.Error("a cluster that has shrunk after its rebuild waits for a voter")
	}
}
