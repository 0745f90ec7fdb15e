package apply

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestWritesOfClients(t *testing.T) {
	byLeader := &requestpb.RequestHeader{LeaseTerm: 2}
	for r, want := range map[*requestpb.InternalRaftRequest]bool{
		{Put: &rpcpb.PutRequest{}}:                                       true,
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{}}:                       true,
		{LeaseRevoke: &rpcpb.LeaseRevokeRequest{}}:                       true,
		{Header: byLeader, LeaseRevoke: &rpcpb.LeaseRevokeRequest{}}:     false,
		{Header: byLeader, LeaseExpiry: &requestpb.LeaseExpiryRequest{}}: false,
		{Compaction: &rpcpb.CompactionRequest{}}:                         false,
		{Alarm: &rpcpb.AlarmRequest{}}:                                   false,
		{WindowEnd: &requestpb.WindowEndRequest{}}:                       false,
	} {
		data, err := r.MarshalVT()
		must.OK(t, err)
		if got := IsClientWrite(&raftpb.Entry{Data: data}); got != want {
			t.Errorf("%v: got %t", r, got)
		}
	}
}
