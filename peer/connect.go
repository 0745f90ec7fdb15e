package peer

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/services"
)

// connect returns a gRPC connection to url, which is opened when it is first used. The backoff is
// short because the callers limit their retries themselves.
func (d Dialing) connect(url string) (*grpc.ClientConn, error) {
	t, err := d.target(url)
	if err != nil {
		return nil, err
	}
	creds := insecure.NewCredentials()
	if t.secure {
		creds = d.ClientTLS.Credentials()
	}
	conn, err := grpc.NewClient("passthrough:///"+strings.ReplaceAll(t.addr, "%", "%25"),
		grpc.WithTransportCredentials(creds),
		grpc.WithAuthority(t.host),
		grpc.WithContextDialer(d.dial),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.New()),
			grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithReadBufferSize(ioBuffer), grpc.WithWriteBufferSize(ioBuffer),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: dialTimeout,
		}),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
	)
	if err != nil {
		return nil, fmt.Errorf("peer: %s: %w", url, err)
	}
	return conn, nil
}

// FetchInfo returns the ids of the member at url and of the members that it knows. It needs no
// Transport, so a member can call it before it knows its cluster. The same is true for Found and Join.
func FetchInfo(ctx context.Context, url string, r *peerpb.InfoRequest, d Dialing) (*peerpb.InfoResponse, error) {
	return callOnce(ctx, url, d, r, services.PeerClient.Info)
}

// Found asks the member at url about the founding of a cluster.
func Found(ctx context.Context, url string, r *peerpb.FoundRequest, d Dialing) (*peerpb.FoundResponse, error) {
	return callOnce(ctx, url, d, r, services.PeerClient.Found)
}

// Join asks the leader of a cluster, which is at url, to add a member.
func Join(ctx context.Context, url string, r *peerpb.JoinRequest, d Dialing) (*peerpb.JoinResponse, error) {
	return callOnce(ctx, url, d, r, services.PeerClient.Join)
}

// callOnce makes a call on a connection of its own.
func callOnce[Req, Resp any](ctx context.Context, url string, d Dialing, req Req,
	method func(services.PeerClient, context.Context, Req, ...grpc.CallOption) (Resp, error)) (Resp, error) {
	conn, err := d.connect(url)
	if err != nil {
		var none Resp
		return none, err
	}
	defer conn.Close()
	resp, err := method(services.NewPeerClient(conn), ctx, req)
	return resp, d.explain(ctx, url, err)
}
