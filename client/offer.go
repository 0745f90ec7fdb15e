package client

import (
	"context"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/protocol/errtext"
)

// offerAge is the age at which an offer is renewed. A write with a very old index could be taken for one whose outcome
// was dropped, and the endpoint may have got the feature. A cluster that only lacks the format level is asked again
// after levelAge.
const (
	offerAge = time.Minute
	levelAge = time.Second
)

// offerTries is the number of unclear failures of Begin after which a write goes without an id. A broken connection
// gives the same code as a proxy that lacks the route, but only the proxy fails each time.
const offerTries = 2

// offer is the answer to Begin at an endpoint. An outdated offer does no harm. A write with an id uses
// the service Calls, which servers without ids do not have. A member refuses the ids of other clusters.
type offer struct {
	origin, index uint64 // origin is 0 if writes cannot be repeated
	until         time.Time
	renewing      atomic.Bool
}

// offerOf returns the offer of an endpoint, and asks for it if needed.
func (c *Client) offerOf(l *limit, e *endpoint) (*offer, error) {
	if !e.setsPeer { // nothing is known about the connection
		return new(offer), nil
	}
	old := e.offer.Load()
	if old != nil && (time.Now().Before(old.until) || old.renewing.Swap(true)) {
		return old, nil
	} else if old != nil {
		defer old.renewing.Store(false)
	}
	hadIDs := old != nil && old.origin != 0
	// Only the caller's deadline limits a write without an id. l.context replaces it by that of the attempt.
	end, limited := l.ctx.Deadline()
	for range offerTries {
		began := time.Now()
		if o, unclear, err := askOffer(l.context(), e); !unclear || hadIDs {
			return o, err
		}
		// A proxy that fails slowly must leave time for the write.
		if limited && time.Until(end) < 2*time.Since(began) {
			break
		}
	}
	// The write finds out whether the endpoint has failed, or a proxy only lacks this route.
	c.opts.log.Debug("an endpoint has not answered Begin, so a write there cannot be repeated", zap.String("endpoint", e.name))
	return new(offer), nil
}

// askOffer calls Begin, and stores the offer. unclear reports an error that a proxy without this route may have caused.
func askOffer(ctx context.Context, e *endpoint) (_ *offer, unclear bool, _ error) {
	var p peer.Peer
	resp := new(coorddpb.BeginResponse)
	out := metadata.AppendToOutgoingContext(ctx, protocol.APIVersion, apiVersion)
	err := e.conn.Invoke(out, services.Calls_Begin_FullMethodName, new(coorddpb.BeginRequest), resp, grpc.Peer(&p))
	o := &offer{origin: resp.GetOrigin(), index: resp.GetIndex(), until: time.Now().Add(offerAge)}
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		return nil, p.Addr != nil && !ended(ctx) && !errtext.IsRefusal(errtext.Message(err)), err
	case codes.OK:
		if o.origin == 0 {
			o.until = time.Now().Add(levelAge)
		}
	}
	e.offer.Store(o)
	return o, false, nil
}
