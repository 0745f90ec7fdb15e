package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// muxStream is a stream that all watchers or all leases of a client share.
type muxStream struct {
	grpc.ClientStream // nil if it could not be opened
	pool              *pool
	e                 *endpoint
	token             string          // the token that was sent
	ctx               context.Context // ends with the stream
	cancel            context.CancelCauseFunc
	wait              *wait
}

// openStream opens a stream at the next endpoint. It returns nil if there is no endpoint. Otherwise
// the caller must call close, even if there is an error. longest is wait.longest.
func (c *Client) openStream(avoid *endpoint, k call, d *grpc.StreamDesc, longest time.Duration) (*muxStream, error) {
	s, err := c.newStream(avoid, longest)
	if err != nil {
		return nil, err
	}
	return s, s.open(c, k, d)
}

// newStream chooses the endpoint of a stream, and does not open it yet. The caller must call close.
func (c *Client) newStream(avoid *endpoint, longest time.Duration) (*muxStream, error) {
	e, err := c.pool.connected(c.ctx, avoid)
	if err != nil {
		return nil, err
	}
	s := &muxStream{pool: c.pool, e: e}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	s.wait = c.pool.track(e, ifSlow, longest, s.cancel)
	return s, nil
}

// open logs in if necessary, and opens the stream.
func (s *muxStream) open(c *Client, k call, d *grpc.StreamDesc) error {
	out, err := c.outgoing(s.ctx, k)
	if err != nil {
		return err
	}
	s.token = sentToken(out)
	s.ClientStream, err = s.e.conn.NewStream(out, d, k.method)
	if err == nil && s.e.dialled != nil {
		// This turns off the retries of gRPC. They would wait for the same endpoint, and hold a mutex
		// meanwhile, which stops the clock of a test in virtual time.
		_ = s.Context()
	}
	return err
}

// close ends the stream and releases its endpoint.
func (s *muxStream) close() {
	s.pool.leave(s.e, s.wait, false)
	s.cancel(nil)
	s.pool.release(s.e)
}
