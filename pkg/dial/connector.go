package dial

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// ConnectTimeout is the MinConnectTimeout of a gRPC connection with a [Connector]. It leaves all limits to the
// Connector.
const ConnectTimeout = 24 * time.Hour

// Connector opens the network connections of one gRPC connection, and limits their handshakes. A dial that times out
// continues as in [Attempts]. gRPC runs only one handshake at a time, so the limit for handshakes grows instead.
type Connector struct {
	// HandshakeLimit is the limit for the handshakes of the first attempt. It may be changed before the first Dial.
	HandshakeLimit time.Duration

	life  context.Context
	limit time.Duration
	dial  func(context.Context) (net.Conn, error)

	dials      Attempts[net.Conn]
	slowDial   atomic.Bool // the latest dial has timed out
	handshakes Limit
	current    atomic.Pointer[context.Context] // the limit of the latest handshake
}

// NewConnector returns a Connector with a limit for one attempt. life must end when the gRPC connection is closed.
// If life is from [WithTimeout], its clock stops whenever that of an attempt does.
func NewConnector(life context.Context, limit time.Duration, dial func(context.Context) (net.Conn, error)) *Connector {
	c := &Connector{
		HandshakeLimit: limit,
		life:           life,
		limit:          limit,
		dial:           dial,
	}
	context.AfterFunc(life, c.dials.Drop)
	return c
}

// Dial is the function for grpc.WithContextDialer. gRPC ends ctx when the handshakes have succeeded or failed.
func (c *Connector) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.dials.Try(c.within(ctx, c.limit), c.dialOnce)
	c.slowDial.Store(os.IsTimeout(err))
	if c.life.Err() != nil {
		c.dials.Drop()
	}
	if err == context.DeadlineExceeded { // an error that wraps it names the address already
		err = fmt.Errorf("dial tcp %s: %w", address, os.ErrDeadlineExceeded)
	}
	if err != nil {
		c.handshakes.Reset()
		return nil, err
	}
	handshake := c.within(ctx, c.handshakes.Of(c.HandshakeLimit))
	c.current.Store(&handshake)
	context.AfterFunc(handshake, func() {
		if ctx.Err() != nil {
			c.handshakes.Reset()
			return
		}
		c.handshakes.Grow()
		interrupt(ctx, conn)
	})
	return conn, nil
}

// dialOnce gives a deadline to an attempt that runs beside a slow one. A custom net.Dialer needs that to divide the
// time among the addresses of a name.
func (c *Connector) dialOnce(ctx context.Context) (net.Conn, error) {
	if _, ok := ctx.Deadline(); ok {
		return c.dial(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	return c.dial(ctx)
}

// TimedOut reports whether a dial or a handshake of the latest attempts has timed out. Then the next attempt of this
// Connector has better chances than that of a new one.
func (c *Connector) TimedOut() bool { return c.slowDial.Load() || c.handshakes.timeouts.Load() > 0 }

// within returns a context that ends after d, or with ctx.
func (c *Connector) within(ctx context.Context, d time.Duration) context.Context {
	limited, cancel := WithTimeout(context.WithoutCancel(c.life), d)
	context.AfterFunc(ctx, cancel)
	return limited
}

// interruptWait is the time that a handshake has to notice its deadline.
const interruptWait = 100 * time.Millisecond

// interrupt ends the handshake that runs until ctx ends. A deadline gives the better error, but the connection of a
// custom dialer may ignore it.
func interrupt(ctx context.Context, conn net.Conn) {
	_ = conn.SetDeadline(time.Now())
	select {
	case <-ctx.Done():
	case <-time.After(interruptWait):
	}
	_ = conn.Close() // gRPC may have closed it
}

// Alive records that the server has answered a part of the handshakes. The rest gets up to 30 s more, because the
// server may have to wait for its own name server.
func (c *Connector) Alive() {
	handshake := *c.current.Load()
	resume := pause(handshake)
	extra, cancel := context.WithTimeout(handshake, grownLimit)
	context.AfterFunc(extra, func() {
		cancel()
		resume()
	})
}
