package proxy_test

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// If the members or the proxy stop, streams end with errors after which etcd's client resumes them.
func TestStreamsCanResume(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	n, ctx := testnode.Start(t), testnode.Context(t)
	p, address, served := begin(t, []*embed.Node{n}, nil)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	health, err := healthpb.NewHealthClient(conn).Watch(ctx, new(healthpb.HealthCheckRequest))
	must.OK(t, err)
	_, err = health.Recv()
	must.OK(t, err)
	s, err := services.NewWatchClient(conn).Watch(metadata.AppendToOutgoingContext(ctx, "hasleader", "true"))
	must.OK(t, err)
	must.OK(t, s.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = s.Recv()
	must.OK(t, err)

	must.OK(t, n.Close())
	if _, err := s.Recv(); grpcerr.FromStatus(err) != errs.ErrUnreachable {
		t.Errorf("watch that requires a leader: %v", err)
	}
	p.Close(ctx)
	must.OK(t, <-served)
	for err == nil {
		_, err = health.Recv()
	}
	if grpcerr.FromStatus(err) != errs.ErrStopped {
		t.Errorf("watch of the health: %v", err)
	}
}
