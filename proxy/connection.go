package proxy

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/client"
)

// connection is what the proxy knows about the connection of a client.
type connection struct {
	p *Proxy
	// seen is the greatest revision that the client may have seen.
	seen atomic.Int64

	mu     sync.Mutex
	own    *client.Client // connections to the cluster for this client alone; nil until it needs them
	closed bool
}

// connectionKey is the key of the connection in the context of a call.
type connectionKey struct{}

// connectionOf returns the connection of a call.
func connectionOf(ctx context.Context) *connection {
	return ctx.Value(connectionKey{}).(*connection)
}

// ownConn returns a connection to the cluster that ends with that of the client. Locks without a lease belong to it.
func (c *connection) ownConn() (grpc.ClientConnInterface, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, grpcerr.ToStatus(errs.ErrStopped)
	}
	if c.own == nil {
		// There may be thousands of these clients, so they check their members rarely.
		opts := append(slices.Clone(c.p.cfg.Client), client.WithIdleChecks(time.Minute))
		own, err := client.New(c.p.client.Endpoints(), opts...)
		if err != nil {
			return nil, err
		}
		c.own = own
	}
	return c.p.within(c.own.Conn()), nil
}

// close ends the connections for this client.
func (c *connection) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if own := c.own; own != nil {
		c.p.wg.Go(func() { _ = own.Close() }) // returns nil
	}
}

// tracker creates a connection for each client, and closes it. gRPC calls its methods.
type tracker struct{ p *Proxy }

// TagConn implements stats.Handler. A client that connects again may have seen everything that others have.
func (t tracker) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	c := &connection{p: t.p}
	c.seen.Store(t.p.hub.seen.Load())
	return context.WithValue(ctx, connectionKey{}, c)
}

// HandleConn implements stats.Handler.
func (t tracker) HandleConn(ctx context.Context, s stats.ConnStats) {
	if _, ended := s.(*stats.ConnEnd); ended {
		connectionOf(ctx).close()
	}
}

// TagRPC implements stats.Handler.
func (tracker) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// HandleRPC implements stats.Handler.
func (tracker) HandleRPC(context.Context, stats.RPCStats) {}
