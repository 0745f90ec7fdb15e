package client_test

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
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
		// A handshake begins again, with a longer limit.
		{handshake: 4 * s, deadline: client.DefaultDialTimeout + 5*s},
		{handshake: 25 * s, deadline: 4*client.DefaultDialTimeout + 27*s},
	} {
		for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, names...)
				for _, name := range names {
					n.at(name).onRange = ranges(new(atomic.Int64), nil)
				}
				dial := func(ctx context.Context, network, address string) (net.Conn, error) {
					if err := clock.Sleep(ctx, c.dial); err != nil {
						return nil, err
					}
					conn, err := n.dial(ctx, network, address)
					if err != nil {
						return nil, err
					}
					silence, end := context.WithTimeout(t.Context(), c.handshake)
					return lateServer{conn, silence, end}, nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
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
			if err := clock.Sleep(ctx, 8*time.Second); err != nil {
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

// A load balancer passes the first connection to a frozen member. That costs only the dial timeout.
func TestSilentHandshakeDoesNotDelayTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a")
		n.at("a").onRange = ranges(new(atomic.Int64), nil)
		var dialed atomic.Bool
		closed := make(chan struct{})
		c := n.client([]string{"a"}, client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if dialed.Swap(true) {
				return n.dial(ctx, network, address)
			}
			near, far := net.Pipe()
			go func() {
				defer close(closed)
				_, _ = io.Copy(io.Discard, far)
			}()
			return near, nil
		}))
		ctx, cancel := context.WithTimeout(t.Context(), client.DefaultDialTimeout+time.Second)
		defer cancel()
		if _, err := c.Get(ctx, "k"); err != nil {
			t.Error(err)
		}
		<-closed
	})
}

// A backup that may take an hour does not wait that long for a machine that is down.
func TestLongCallsGiveUpOnASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNetwork(t, "a").client([]string{"a"}, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		begin := time.Now()
		_, ofSnapshot := c.Snapshot(ctx, "a")
		_, ofStatus := c.Status(ctx, "a")
		if took := time.Since(begin); ofSnapshot == nil || ofStatus == nil || took > 2*time.Minute+time.Second {
			t.Errorf("after %v: %v, and %v", took, ofSnapshot, ofStatus)
		}
	})
}
