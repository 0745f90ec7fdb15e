package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
)

// slots is the source of the ids of writes. The cluster remembers the last write of each slot. So a
// client needs only as many slots as it has writes at the same time.
type slots struct {
	mu           sync.Mutex
	free         []*write
	client, next uint64
}

// write is a slot, with the state of its current write.
type write struct {
	slot, sequence uint64
	// id is that of the last attempt, or nil if it had none. It does not change once doubt is set.
	id *coorddpb.WriteID
	// doubt is the error of the first attempt that may have been applied, or nil.
	doubt *CallError
}

// take returns the state for a new write. The caller must call release.
func (s *slots) take() *write {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == 0 {
		s.client = rand.Uint64() | 1
		s.next = rand.Uint64()
	}
	if len(s.free) == 0 {
		s.next++
		return &write{slot: s.next, sequence: 1}
	}
	w := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	*w = write{slot: w.slot, sequence: w.sequence + 1}
	return w
}

func (s *slots) release(w *write) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, w)
}

// invokeOnce sends a Put, DeleteRange or Txn until it has a result, if the cluster can keep it from running twice.
func (c *Client) invokeOnce(ctx context.Context, k call, req, resp any) error {
	if len(metadata.ValueFromOutgoingContext(ctx, headers.IdempotencyKey)) > 0 {
		return c.invoke(ctx, k, req, resp) // the caller repeats it
	}
	k.write = c.slots.take()
	defer c.slots.release(k.write)
	err := c.invoke(ctx, k, req, resp)
	if err == nil || k.write.doubt == nil {
		return err
	}
	switch {
	case err == errs.ErrLeaseNotFound, err == errs.ErrKeyNotFound, err == errs.ErrCompacted, err == errs.ErrFutureRev,
		errors.Is(err, errs.ErrPrefixQuota) && !errors.As(err, new(*CallError)):
		return err // the outcome of the write. All other errors only concern its last attempt
	}
	unknown, ok := err.(*CallError)
	if !ok {
		unknown = &CallError{
			Method:   k.method,
			Endpoint: k.write.doubt.Endpoint,
			Err:      err,
			Last:     k.write.doubt.Err,
		}
	}
	unknown.MaybeApplied = true
	return unknown
}

// prepare sets the id of a write for an attempt at an endpoint. The error is that of a call which was not sent.
func (c *Client) prepare(l *limit, e *endpoint, w *write) error {
	if w.doubt != nil {
		return nil
	}
	o, err := c.offerOf(l, e)
	if w.id = nil; err == nil {
		c.setID(w, o)
	}
	return err
}

// setID sets the id of a write from an offer, unless an earlier attempt may have run.
func (c *Client) setID(w *write, o *offer) {
	if w.doubt != nil {
		return
	}
	if w.id = nil; o.origin != 0 {
		w.id = &coorddpb.WriteID{
			Client:   c.slots.client,
			Slot:     w.slot,
			Sequence: w.sequence,
			Origin:   o.origin,
			Since:    o.index,
		}
	}
}

// stamp is the option of a plain call that has an id. It takes effect below the interceptors of the user, which see a
// call of the service KV. They may replace the metadata, or make several calls.
type stamp struct {
	grpc.EmptyCallOption
	id     *coorddpb.WriteID
	repeat bool         // an earlier attempt may have run
	uses   atomic.Int32 // 1 if exactly one call was made, and with the id
}

// apply returns the context and the method of the call with the id. If an interceptor makes
// several calls, only the first one gets the id.
func (s *stamp) apply(ctx context.Context, method string) (context.Context, string, error) {
	name, ok := strings.CutPrefix(method, "/"+services.KV_ServiceDesc.ServiceName+"/")
	switch {
	case ok && s.uses.CompareAndSwap(0, 1):
		data, _ := s.id.MarshalVT() // cannot fail with numbers
		return metadata.AppendToOutgoingContext(ctx, headers.Write, string(data)), "/" + services.Calls_ServiceDesc.ServiceName + "/" + name, nil
	case s.repeat:
		return nil, "", status.Error(codes.Aborted, "an interceptor may not send this write again without its id")
	}
	s.uses.Add(2)
	return ctx, method, nil
}

// stamping is the last interceptor of each connection.
func stamping(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) (err error) {
	for _, o := range opts {
		if s, ok := o.(*stamp); ok {
			if ctx, method, err = s.apply(ctx, method); err != nil {
				return err
			}
		}
	}
	return next(protocol.EncodeIdempotencyKey(ctx), method, req, resp, cc, opts...)
}

// decideOnce returns the decision v after an attempt of a write, changed for what its id allows.
func (c *Client) decideOnce(k call, e *endpoint, a attempt, v decision) decision {
	switch w := k.write; {
	case !a.identified:
	case status.Code(a.err) == codes.Unimplemented:
		// Another server has taken the place of the member, or a proxy has dropped the id.
		e.offer.Store(&offer{until: time.Now().Add(offerAge)})
		v.retry = w.doubt == nil
		v.elsewhere = true
	case v.err == errs.ErrOutcomeDropped && w.doubt == nil: // no attempt has run, so the offer was out of date
		e.offer.Store(nil)
		v.retry = true
	case v.maybeApplied:
		if w.doubt == nil {
			w.doubt = &CallError{Method: k.method, Endpoint: e.name, Err: v.err}
		}
		k.idempotent = true
		return c.decide(k, a)
	}
	return v
}
