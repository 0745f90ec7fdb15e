package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/backoff"
)

// lateServer is a connection on which nothing can be read before a time.
type lateServer struct {
	net.Conn
	silence context.Context
	end     context.CancelFunc
}

func (c lateServer) Read(p []byte) (int, error) {
	<-c.silence.Done()
	return c.Conn.Read(p)
}

func (c lateServer) Close() error {
	defer c.end()
	return c.Conn.Close()
}

func TestConnectsBeyondTheDialTimeout(t *testing.T) {
	const s = time.Second
	for _, c := range []struct{ dial, handshake, deadline time.Duration }{
		{dial: 5 * s, deadline: 5*s + s/2},
		{dial: 20 * s, deadline: 22 * s},
		{handshake: 5 * s, deadline: 10 * s},
	} {
		for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, names...)
				for _, name := range names {
					n.at(name).onRange = ranges(new(atomic.Int64), nil)
				}
				dial := func(ctx context.Context, network, address string) (net.Conn, error) {
					if err := backoff.Sleep(ctx, c.dial); err != nil {
						return nil, err
					}
					conn, err := n.dial(ctx, network, address)
					if err != nil {
						return nil, err
					}
					silence, end := context.WithTimeout(t.Context(), c.handshake)
					return lateServer{conn, silence, end}, nil
				}
				// The pause between two attempts of the call may be added.
				ctx, cancel := context.WithTimeout(t.Context(), c.deadline+client.DefaultRetryPolicy().Max)
				defer cancel()
				if _, err := n.client(names, client.WithDialer(dial)).Get(ctx, "k"); err != nil {
					t.Errorf("%+v with %v: %v", c, names, err)
				}
			})
		}
	}
}

// A call to one member is sent only once, but waits for a slow connection until its deadline.
func TestStatusWaitsForASlowConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a")
		c := n.client([]string{"a"}, client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if err := backoff.Sleep(ctx, 8*time.Second); err != nil {
				return nil, err
			}
			return n.dial(ctx, network, address)
		}))
		if _, err := c.Status(t.Context(), "a"); status.Code(err) != codes.Unavailable {
			t.Errorf("without a deadline: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		// The member of the test need not have this method.
		if _, err := c.Status(ctx, "a"); err != nil && status.Code(err) != codes.Unimplemented {
			t.Errorf("with a deadline: %v", err)
		}
	})
}
