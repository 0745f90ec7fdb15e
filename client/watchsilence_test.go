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
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/protocol"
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
				proxy := &livingProxy{upstreams: test.upstreams}
				c := watchClient(t, proxy)
				ctx, cancel := context.WithTimeout(t.Context(), test.wait)
				defer cancel()
				if _, err := c.Watch(ctx, "k").Next(ctx); (err == nil) != test.event {
					t.Errorf("Next has returned the error %v; want an event: %v", err, test.event)
				}
				if got := proxy.streams.Load(); got != test.streams {
					t.Errorf("the client has opened %d streams, want %d", got, test.streams)
				}
			})
		})
	}
}

// watchClient returns a client of a server that has only the service Watch.
func watchClient(t *testing.T, proxy services.WatchServer) *Client {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))
	services.RegisterWatchServer(server, proxy)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	c := must.Get(New([]string{"proxy:2379"}, WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	})))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// refusingProxy ignores pings, refuses empty ranges at once, and confirms other creates after 3 s.
type refusingProxy struct {
	services.UnimplementedWatchServer
	refusals atomic.Int32
}

func (p *refusingProxy) Watch(stream grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
	for {
		request, err := stream.Recv()
		if err != nil {
			return err
		}
		switch create := request.GetCreateRequest(); {
		case create == nil:
		case len(create.RangeEnd) > 0:
			p.refusals.Add(1)
			reason := grpcerr.ToStatus(errs.ErrInvalidAuthToken).Error()
			_ = stream.Send(&rpcpb.WatchResponse{WatchId: -1, Created: true, Canceled: true, CancelReason: reason})
		default:
			time.AfterFunc(3*time.Second, func() {
				_ = stream.Send(&rpcpb.WatchResponse{Header: &rpcpb.ResponseHeader{Revision: 1}, Created: true})
			})
		}
	}
}

// The refusal of a question does not reach a watcher, and an expired token is shown only once.
func TestRefusedQuestionOfWatchStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := new(refusingProxy)
		w := watchClient(t, proxy).Watch(t.Context(), "k", WithCreatedNotify())
		must.Get(w.Next(t.Context()))(t)
		time.Sleep(time.Minute)
		if got := proxy.refusals.Load(); got != 1 {
			t.Errorf("the server has refused %d requests, want 1", got)
		}
	})
}

// costlyProxy counts the progress requests and the creates of empty ranges, and answers both.
type costlyProxy struct {
	services.UnimplementedWatchServer
	progresses, empties atomic.Int32
}

func (p *costlyProxy) Watch(stream grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
	_ = stream.SetHeader(metadata.Pairs(protocol.CostlyProgress, "true"))
	for {
		request, err := stream.Recv()
		if err != nil {
			return err
		}
		resp := &rpcpb.WatchResponse{Header: &rpcpb.ResponseHeader{Revision: 1}, WatchId: -1}
		switch create := request.GetCreateRequest(); {
		case create == nil:
			p.progresses.Add(1)
		case len(create.RangeEnd) > 0:
			p.empties.Add(1)
			resp.Created, resp.Canceled = true, true
		default:
			resp.Created, resp.WatchId = true, create.WatchId
		}
		_ = stream.Send(resp)
	}
}

func TestQuietStreamSparesAProxyItsPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := new(costlyProxy)
		watchClient(t, proxy).Watch(t.Context(), "k")
		time.Sleep(10 * time.Minute)
		// A quiet watcher asks for its revision once a minute.
		if progresses, empties := proxy.progresses.Load(), proxy.empties.Load(); progresses > 10 || empties < 30 {
			t.Errorf("got %d progress requests, and %d other questions", progresses, empties)
		}
	})
}
