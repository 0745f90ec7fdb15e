package rpc

import (
	"context"
	"net/url"
	"slices"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/rpcpb"
)

// memoryNetwork is the network of the connections of embed.Node.Dialer.
const memoryNetwork = "bufconn"

// withEndpoints returns the list of members for the caller of ctx.
//
// Sync of etcd's client replaces its endpoints by the client URLs of the voters. If there are none, all its later calls
// fail. So if that client is connected in memory, each voter then gets the endpoint NAME:2379. Node.Dialer accepts any
// endpoint, and package coorddtest uses exactly these.
func withEndpoints(ctx context.Context, members []*rpcpb.Member) []*rpcpb.Member {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil || p.Addr.Network() != memoryNetwork || !fromEtcdClient(ctx) {
		return members
	}
	synced := func(m *rpcpb.Member) bool { return m.Name != "" && !m.IsLearner }
	if slices.ContainsFunc(members, func(m *rpcpb.Member) bool { return synced(m) && len(m.ClientURLs) > 0 }) {
		return members
	}
	members = slices.Clone(members)
	for i, m := range members {
		if synced(m) {
			members[i] = proto.CloneOf(m)
			members[i].ClientURLs = []string{url.PathEscape(m.Name) + ":2379"}
		}
	}
	return members
}
