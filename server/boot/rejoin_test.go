package boot

import (
	"context"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/restored"
)

// admitting is a network with one cluster, which admits everybody.
type admitting struct {
	ask.Network
	cluster, origin uint64
}

func (n admitting) Info(context.Context, ask.Address, *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return &peerpb.InfoResponse{ClusterId: n.cluster, Origin: n.origin}, nil
}

func (n admitting) Join(context.Context, string, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return &peerpb.JoinResponse{ClusterId: n.cluster}, nil
}

func TestRejoinOnlyTheRecordedCluster(t *testing.T) {
	for network, want := range map[admitting]bool{
		{cluster: 1, origin: 2}: true,
		{cluster: 1, origin: 3}: false,
		{cluster: 3, origin: 2}: false,
	} {
		cfg := rejoining(Config{Network: network}, form, &restored.Rejoin{Cluster: 1, Origin: 2})
		if _, err := cfg.Network.Join(t.Context(), "http://leader:2380", nil); (err == nil) != want {
			t.Errorf("%+v: got %v", network, err)
		}
	}
}
