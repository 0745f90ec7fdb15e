package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
)

// slots gives each write an id. The cluster remembers the last write of each slot, so a client uses only as many
// slots as it has writes at the same time.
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
	// offer is that of the endpoint of the last attempt.
	offer *offer
	// doubt is the error of the first attempt that may have been applied, or nil.
	doubt *CallError
}

// take returns the state for a new write. The caller must call release.
func (s *slots) take() *write {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == 0 {
		s.client, s.next = rand.Uint64()|1, rand.Uint64()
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
	if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get(headers.IdempotencyKey)) > 0 {
		return c.invoke(ctx, k, req, resp) // the caller repeats it
	}
	k.write = c.slots.take()
	defer c.slots.release(k.write)
	err := c.invoke(ctx, k, req, resp)
	if err == nil || k.write.doubt == nil {
		return err
	}
	switch err {
	case errs.ErrLeaseNotFound, errs.ErrKeyNotFound, errs.ErrCompacted, errs.ErrFutureRev:
		return err // the outcome of the write. All other errors only concern its last attempt
	}
	unknown, ok := err.(*CallError)
	if !ok {
		unknown = &CallError{Method: k.method, Endpoint: k.write.doubt.Endpoint, Err: err, Last: k.write.doubt.Err}
	}
	unknown.MaybeApplied = true
	return unknown
}

// errForgetful is the error of an endpoint at which a write cannot be sent again.
var errForgetful = errors.New("client: the endpoint does not remember the outcomes of writes")

// prepare sets the id of a write for an attempt at an endpoint. The error is that of a call which was not sent.
func (c *Client) prepare(ctx context.Context, e *endpoint, w *write) (err error) {
	switch w.offer, err = offerOf(ctx, e, w.doubt != nil); {
	case err != nil:
		return err
	case w.doubt != nil && w.offer.origin == 0:
		return errForgetful
	case w.doubt != nil:
	case w.offer.origin == 0:
		w.id = nil
	default:
		w.id = &coorddpb.WriteID{Client: c.slots.client, Slot: w.slot, Sequence: w.sequence, Origin: w.offer.origin, Since: w.offer.index}
	}
	return nil
}

// decideOnce returns the decision v after an attempt of a write, changed for what its id allows.
func (c *Client) decideOnce(k call, e *endpoint, a attempt, v decision) decision {
	w := k.write
	switch {
	case w == nil:
	case v.err == errForgetful:
		v.elsewhere = true
	case v.err == errs.ErrOutcomeDropped && w.doubt == nil: // no attempt has run, so the offer was out of date
		e.offer.Store(nil)
		v.retry = true
	case v.maybeApplied && a.identified:
		if w.doubt == nil {
			w.doubt = &CallError{Method: k.method, Endpoint: e.name, Err: v.err}
		}
		k.idempotent = true
		return c.decide(k, a)
	}
	return v
}
