package client

import (
	"context"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/services"
)

// offerAge is the age at which an offer is renewed. A write with a very old index could be taken for one whose outcome
// was dropped, and the endpoint may have got the feature. A cluster that only lacks the format level is asked again
// after levelAge.
const (
	offerAge = time.Minute
	levelAge = time.Second
)

// offer is the answer to Begin at an endpoint. It holds for one connection, since the next one may lead to another
// server.
type offer struct {
	origin, index uint64   // origin is 0 if writes cannot be repeated
	local         net.Addr // of the connection
	dials         uint64   // endpoint.dials at the time
	until         time.Time
	renewing      atomic.Bool
}

// covers reports whether the offer was made on the connection with this local address.
func (o *offer) covers(local net.Addr) bool {
	if local == nil || reflect.ValueOf(local).Comparable() {
		return local == o.local
	}
	return reflect.DeepEqual(local, o.local)
}

// offerOf returns the offer of an endpoint, and asks for it if needed. Without insist, it returns an empty offer for
// an error that a proxy without a route for Begin could have caused.
func offerOf(ctx context.Context, e *endpoint, insist bool) (*offer, error) {
	if !e.setsPeer { // nothing is known about the connection
		return new(offer), nil
	}
	if old := e.offer.Load(); old != nil && old.dials == e.dials.Load() && (old.origin != 0 || !insist) {
		if time.Now().Before(old.until) || old.renewing.Swap(true) {
			return old, nil
		}
		defer old.renewing.Store(false)
	}
	var p peer.Peer
	resp := new(coorddpb.BeginResponse)
	out := metadata.AppendToOutgoingContext(ctx, apiVersionKey, apiVersion)
	err := e.conn.Invoke(out, services.Calls_Begin_FullMethodName, new(coorddpb.BeginRequest), resp, grpc.Peer(&p))
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		if insist || p.Addr == nil || ended(ctx) || strings.HasPrefix(describe(err), errs.NotReady) {
			return nil, err
		}
		return new(offer), nil
	}
	now := &offer{origin: resp.GetOrigin(), index: resp.GetIndex(), local: p.LocalAddr, dials: e.dials.Load(), until: time.Now().Add(offerAge)}
	if err == nil && now.origin == 0 {
		now.until = time.Now().Add(levelAge)
	}
	e.offer.Store(now)
	return now, nil
}

// stamp is the option of a plain call that has an id. The id is added to the metadata below the interceptors of the
// user, which may replace the metadata, or make several calls.
type stamp struct {
	grpc.EmptyCallOption
	id   *coorddpb.WriteID
	uses atomic.Int32
}

// attach returns the context with the id, the first time.
func (s *stamp) attach(ctx context.Context) context.Context {
	if s.uses.Add(1) > 1 {
		return ctx
	}
	data, _ := s.id.MarshalVT() // cannot fail with numbers
	return metadata.AppendToOutgoingContext(ctx, headers.Write, string(data))
}

// stamping is the last interceptor of each connection.
func stamping(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	for _, o := range opts {
		if s, ok := o.(*stamp); ok {
			ctx = s.attach(ctx)
		}
	}
	return next(ctx, method, req, resp, cc, opts...)
}
