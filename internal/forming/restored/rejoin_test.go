package restored

import (
	"slices"
	"testing"
	"time"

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

func TestInvited(t *testing.T) {
	voters := []*coorddpb.FormerVoter{
		{PeerUrls: []string{"a"}},
		{PeerUrls: []string{"b1", "b2"}},
		{PeerUrls: []string{"c"}},
	}
	unfinished := &coorddpb.Rebuild{Voters: voters, Missing: voters[1:]}
	for name, c := range map[string]struct {
		rebuild    *coorddpb.Rebuild
		self, want []string
	}{
		"a former voter":         {unfinished, []string{"a"}, []string{"b1", "b2", "c"}},
		"with a further address": {unfinished, []string{"new", "a"}, []string{"b1", "b2", "c"}},
		"a copy for staging":     {&coorddpb.Rebuild{Voters: voters, Missing: voters}, []string{"staging"}, nil},
		"a finished rebuild":     {&coorddpb.Rebuild{Voters: voters}, []string{"a"}, nil},
		"no rebuild":             {nil, []string{"a"}, nil},
	} {
		rebuilt := time.UnixMilli(c.rebuild.GetUnixMs())
		if got := Invited(c.rebuild, c.self, rebuilt.Add(invitationTime+time.Second)); got != nil {
			t.Errorf("%s: after the time of invitations, got %v", name, got)
		}
		if got := Invited(c.rebuild, c.self, rebuilt.Add(time.Hour)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
