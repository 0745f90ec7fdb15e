package testnode

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Opaque returns a connection whose unary calls reveal as little as those through the gRPC proxy of etcd. It has only
// the services of etcd, and drops the gRPC headers of responses.
func Opaque(conn grpc.ClientConnInterface) grpc.ClientConnInterface { return opaque{conn} }

type opaque struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (o opaque) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	if !strings.HasPrefix(method, "/etcdserverpb.") {
		return status.Error(codes.Unimplemented, "unknown service")
	}
	return o.ClientConnInterface.Invoke(ctx, method, req, resp)
}
