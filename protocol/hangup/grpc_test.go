package hangup

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"

	"github.com/coordd/coordd/internal/test/must"
)

// slowClose is a Conn whose Close begins only after all other goroutines have run as far as they can.
type slowClose struct{ *Conn }

func (c slowClose) Close() error {
	<-time.After(time.Millisecond)
	return c.Conn.Close()
}

// watchingListener watches the connections that it accepts.
type watchingListener struct {
	net.Listener
	accepted chan *Conn
}

func (l watchingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	watched := Watch(conn)
	l.accepted <- watched
	return slowClose{watched}, nil
}

// CallByClient takes a canceled call on an open connection for the client's wish. If a new version of gRPC canceled
// the streams before it closed their connection, a server would release locks whose holders still rely on them.
func TestGRPCClosesConnectionBeforeCancelingStreams(t *testing.T) {
	type parties struct {
		server *grpc.Server
		client *grpc.ClientConn
		conn   *Conn
	}
	for name, tc := range map[string]struct {
		limits   keepalive.ServerParameters
		end      func(parties)
		byClient bool
	}{
		"the server stops": {
			end: func(p parties) { p.server.Stop() },
		},
		"a read fails": {
			end: func(p parties) { _ = p.conn.SetReadDeadline(time.Now()) },
		},
		"gRPC enforces a limit": {
			limits: keepalive.ServerParameters{MaxConnectionAge: time.Minute, MaxConnectionAgeGrace: time.Minute},
			end:    func(parties) {},
		},
		"the client closes": {
			end:      func(p parties) { _ = p.client.Close() },
			byClient: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := make(chan context.Context, 1)
				hold := func(_ any, stream grpc.ServerStream) error {
					calls <- stream.Context()
					<-stream.Context().Done()
					return nil
				}
				server := grpc.NewServer(grpc.UnknownServiceHandler(hold), grpc.KeepaliveParams(tc.limits))
				defer func() {
					server.Stop()
					<-time.After(time.Minute) // gRPC closes a connection more than once
				}()
				network := bufconn.Listen(1 << 16)
				listener := watchingListener{network, make(chan *Conn, 1)}
				go func() { _ = server.Serve(listener) }()

				client := must.Get(grpc.NewClient("passthrough:///server",
					grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return network.Dial() }),
				))(t)
				defer client.Close()
				must.Get(client.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, "/test/Hold"))(t)
				conn := <-listener.accepted
				call := <-calls
				synctest.Wait()

				go tc.end(parties{server, client, conn})
				<-call.Done()
				if got := CallByClient(call, conn.Alive()); got != tc.byClient {
					t.Errorf("CallByClient = %v, and the connection has the cause %v", got, context.Cause(conn.Alive()))
				}
			})
		})
	}
}
