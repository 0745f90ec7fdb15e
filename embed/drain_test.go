package embed

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// The streams of a member that stops end with the code Unavailable, after which clients resume them. So
// do those that clients open again at once, on the same connection.
func TestDrainedStreamsCanResume(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n, err := Open(t.Context(), t.TempDir())
	check(err)
	defer n.Close()
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithContextDialer(n.Dialer()), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	defer conn.Close()
	_, err = services.NewElectionClient(conn).Campaign(t.Context(), &electionpb.CampaignRequest{Name: []byte("e")})
	check(err)
	create := &rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}
	calls := map[string]struct{ request, response any }{
		services.Watch_Watch_FullMethodName:          {create, new(rpcpb.WatchResponse)},
		services.Lease_LeaseKeepAlive_FullMethodName: {&rpcpb.LeaseKeepAliveRequest{ID: 1}, new(rpcpb.LeaseKeepAliveResponse)},
		services.Election_Observe_FullMethodName:     {&electionpb.LeaderRequest{Name: []byte("e")}, new(electionpb.LeaderResponse)},
		healthpb.Health_Watch_FullMethodName:         {new(healthpb.HealthCheckRequest), new(healthpb.HealthCheckResponse)},
	}
	open := func(method string) grpc.ClientStream {
		both := method == services.Watch_Watch_FullMethodName || method == services.Lease_LeaseKeepAlive_FullMethodName
		s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: both}, method)
		check(err)
		_ = s.SendMsg(calls[method].request) // RecvMsg returns the error
		return s
	}
	running := map[string]grpc.ClientStream{}
	for method, call := range calls {
		running[method] = open(method)
		check(running[method].RecvMsg(call.response))
	}
	n.drain.run()
	for method, call := range calls {
		for _, s := range []grpc.ClientStream{running[method], open(method)} {
			for err = nil; err == nil; {
				err = s.RecvMsg(call.response)
			}
			if status.Code(err) != codes.Unavailable {
				t.Errorf("%s: %v", method, err)
			}
		}
	}
}
