package embed

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
)

// drain ends the open streams when a node closes, because watches do not end by themselves. The
// clients get errs.ErrStopped and can continue with another member.
type drain struct {
	mu      sync.Mutex // guards the fields below; no other lock is taken while it is held
	ended   bool
	streams map[*drained]struct{}
}

// drained is a stream whose context a drain can end.
type drained struct {
	grpc.ServerStream
	ctx context.Context
	end context.CancelCauseFunc
}

// Context returns a context that ends with the stream and when the node closes.
func (s *drained) Context() context.Context { return s.ctx }

// intercept implements grpc.StreamServerInterceptor. It registers a stream while its handler runs.
func (d *drain) intercept(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	s := &drained{ServerStream: ss}
	s.ctx, s.end = context.WithCancelCause(ss.Context())
	defer s.end(nil)
	d.add(s)
	defer d.remove(s)
	err := handler(srv, s)
	if err != nil && errors.Is(context.Cause(s.ctx), errs.ErrStopped) {
		// The handler may have returned the code Canceled or Unknown, after which clients give up.
		return grpcerr.ToStatus(errs.ErrStopped)
	}
	return err
}

func (d *drain) add(s *drained) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		s.end(errs.ErrStopped)
		return
	}
	if d.streams == nil {
		d.streams = map[*drained]struct{}{}
	}
	d.streams[s] = struct{}{}
}

func (d *drain) remove(s *drained) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.streams, s)
}

// run ends all streams, including those that are opened later.
func (d *drain) run() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	for s := range d.streams {
		s.end(errs.ErrStopped)
	}
}
