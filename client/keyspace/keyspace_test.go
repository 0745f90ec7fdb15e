package keyspace

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
)

// etcdLike answers like a member or a proxy of etcd with authentication.
type etcdLike struct {
	grpc.ClientConnInterface
	memberID uint64
	health   bool
}

func (e etcdLike) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	switch resp := resp.(type) {
	case *rpcpb.AuthStatusResponse:
		return status.Error(codes.InvalidArgument, "etcdserver: user name is empty")
	case *rpcpb.MemberListResponse:
		resp.Members = []*rpcpb.Member{{ID: e.memberID}}
		return nil
	case *healthpb.HealthCheckResponse:
		if e.health {
			return nil
		}
	}
	return status.Error(codes.Unimplemented, "unknown service")
}

// Without an origin, only a server that has both marks of a member counts as one.
func TestWithoutOrigin(t *testing.T) {
	for server, known := range map[etcdLike]bool{
		{memberID: 1, health: true}: true,
		{memberID: 1}:               false,
		{health: true}:              false,
	} {
		for _, conn := range []grpc.ClientConnInterface{server, namespace.Conn(server, "shop/")} {
			c, err := client.NewFromConn(conn)
			must.OK(t, err)
			if view, err := Of(t.Context(), c); err != nil || view.Known != known {
				t.Errorf("%+v: got %+v, %v", server, view, err)
			}
			must.OK(t, c.Close())
		}
	}
}
