package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
)

// upstream describes the member behind one stream of a proxy.
type upstream struct {
	creates, progresses bool          // it answers these requests
	eventAfter          time.Duration // since the create; 0 means never
}

// livingProxy answers pings, whatever has become of its members. Each stream gets the next upstream, or the last one.
type livingProxy struct {
	services.UnimplementedWatchServer
	upstreams []upstream
	streams   atomic.Int32
}

func (p *livingProxy) Watch(stream grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
	u := p.upstreams[min(int(p.streams.Add(1)), len(p.upstreams))-1]
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	id := request.GetCreateRequest().GetWatchId()
	if u.creates {
		_ = stream.Send(&rpcpb.WatchResponse{Header: &rpcpb.ResponseHeader{Revision: 1}, WatchId: id, Created: true})
	}
	if u.eventAfter > 0 {
		select {
		case <-stream.Context().Done():
		case <-time.After(u.eventAfter):
			events := []*kvpb.Event{{Kv: &kvpb.KeyValue{Key: []byte("k"), ModRevision: 2}}}
			_ = stream.Send(&rpcpb.WatchResponse{Header: &rpcpb.ResponseHeader{Revision: 2}, WatchId: id, Events: events})
		}
	}
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		if u.progresses {
			_ = stream.Send(&rpcpb.WatchResponse{Header: &rpcpb.ResponseHeader{Revision: 1}, WatchId: -1})
		}
	}
}

func TestSilentWatchBehindProxy(t *testing.T) {
	healthy := upstream{creates: true, eventAfter: time.Second}
	for name, test := range map[string]struct {
		upstreams []upstream
		wait      time.Duration
		event     bool
		streams   int32
	}{
		"member vanishes":            {[]upstream{{creates: true}, healthy}, 90 * time.Second, true, 2},
		"member never answers":       {[]upstream{{}, healthy}, 90 * time.Second, true, 2},
		"response takes 5 minutes":   {[]upstream{{creates: true, eventAfter: 5 * time.Minute}}, time.Hour, true, 3},
		"keys do not change for 1 h": {[]upstream{{creates: true, progresses: true}}, time.Hour, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				proxy, listener := &livingProxy{upstreams: test.upstreams}, bufconn.Listen(1<<16)
				server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))
				services.RegisterWatchServer(server, proxy)
				go func() { _ = server.Serve(listener) }()
				defer server.Stop()
				c := must.Get(New([]string{"proxy:2379"}, WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
					return listener.DialContext(ctx)
				})))(t)
				defer c.Close()
				ctx, cancel := context.WithTimeout(t.Context(), test.wait)
				defer cancel()
				if _, err := c.Watch(t.Context(), "k").Next(ctx); (err == nil) != test.event {
					t.Errorf("Next has returned the error %v; want an event: %v", err, test.event)
				}
				if got := proxy.streams.Load(); got != test.streams {
					t.Errorf("the client has opened %d streams, want %d", got, test.streams)
				}
			})
		})
	}
}
