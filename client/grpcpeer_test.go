package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/coordd/coordd/internal/test/must"
)

// The client repeats any write that was not sent, and learns that from grpc.Peer. If a new version of gRPC set the
// peer only with a response, a write whose response is lost could be applied twice.
func TestGRPCSetsPeerOnceRequestMayBeSent(t *testing.T) {
	type parties struct {
		server *grpc.Server
		conn   *grpc.ClientConn
		cancel context.CancelFunc
	}
	for name, tc := range map[string]struct {
		// end runs when the server has the request. If it is nil, the server is down from the start.
		end func(parties)
	}{
		"the server is down":    {},
		"the connection breaks": {func(p parties) { p.server.Stop() }},
		"the client closes":     {func(p parties) { _ = p.conn.Close() }},
		"the caller cancels":    {func(p parties) { p.cancel() }},
		"the deadline passes":   {func(parties) {}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				received := make(chan error, 1)
				// The server sends nothing during the test, not even a header.
				server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
					received <- stream.RecvMsg(new(emptypb.Empty))
					<-t.Context().Done()
					return status.Error(codes.Aborted, "the test is over")
				}))
				t.Cleanup(server.Stop)
				network := bufconn.Listen(1 << 16)
				serves := tc.end != nil
				if serves {
					go func() { _ = server.Serve(network) }()
				} else {
					must.OK(t, network.Close())
				}
				conn := must.Get(grpc.NewClient("passthrough:///server",
					grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return network.Dial() }),
				))(t)
				defer conn.Close()

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				result := make(chan attempt, 1)
				go func() {
					e := &endpoint{conn: conn, dialled: conn, setsPeer: true}
					empty := new(emptypb.Empty)
					result <- sendPlain(ctx, e, call{method: "/test/Write"}, new(stamp), empty, empty)
				}()
				if serves {
					must.OK(t, <-received)
					tc.end(parties{server, conn, cancel})
				}
				if a := <-result; a.err == nil || a.sent != serves {
					t.Errorf("sent = %v with the error %v; want %v with an error", a.sent, a.err, serves)
				}
			})
		})
	}
}
