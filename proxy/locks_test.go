package proxy_test

import (
	"context"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/proxy"
)

// lockClient is a client of a proxy in memory.
type lockClient struct {
	*grpc.ClientConn
	node  *embed.Node
	proxy *proxy.Proxy
	stop  func() // closes the proxy, unless it is closed
}

func newLockClient(t *testing.T, upstream ...grpc.DialOption) *lockClient {
	n := testnode.Start(t)
	upstream = append(upstream, grpc.WithContextDialer(n.Dialer()))
	p, err := proxy.New(proxy.Config{Endpoints: []string{"http://node:2379"}, Client: []client.Option{client.WithGRPC(upstream...)}})
	must.OK(t, err)
	var network transport.MemoryNetwork
	ln, err := network.Listen("proxy:1")
	must.OK(t, err)
	go func() { _ = p.Serve(ln) }()
	conn, err := grpc.NewClient("passthrough:///proxy:1", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return network.Dial(ctx, address) }))
	must.OK(t, err)
	c := &lockClient{conn, n, p, sync.OnceFunc(func() { p.Close(context.Background()) })}
	t.Cleanup(func() { _ = conn.Close(); c.stop() })
	return c
}

// keys returns the number of owner keys after a second.
func (c *lockClient) keys(t *testing.T) int64 {
	time.Sleep(time.Second)
	r, err := c.node.Client().Get(t.Context(), "l", client.WithPrefix(), client.WithCountOnly())
	must.OK(t, err)
	return r.Count
}

// The lock of a stream is free at once if the client ends the stream. In all other cases, a lock stays for its TTL.
func TestWhoEndsALock(t *testing.T) {
	const ttl, streams, calls = 20, 3, 2
	for name, tc := range map[string]struct {
		end  func(t *testing.T, c *lockClient, cancel func())
		left int64
	}{
		"the client cancels its streams":   {func(_ *testing.T, _ *lockClient, cancel func()) { cancel() }, calls},
		"the client closes its connection": {func(_ *testing.T, c *lockClient, _ func()) { _ = c.Close() }, calls},
		"the proxy stops":                  {func(_ *testing.T, c *lockClient, _ func()) { c.stop() }, streams + calls},
		"the proxy leaves the member": {func(t *testing.T, c *lockClient, _ func()) {
			must.OK(t, c.proxy.SetEndpoints("http://other:2379"))
		}, streams + calls},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLockClient(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				lease, err := services.NewLeaseClient(c).LeaseGrant(ctx, &rpcpb.LeaseGrantRequest{TTL: ttl})
				must.OK(t, err)
				_, err = services.NewLockClient(c).Lock(ctx, &lockpb.LockRequest{Name: []byte("l1"), Ttl: ttl})
				must.OK(t, err)
				_, err = services.NewElectionClient(c).Campaign(ctx, &electionpb.CampaignRequest{Name: []byte("l2"), Ttl: ttl})
				must.OK(t, err)
				for _, r := range []*coorddpb.HoldRequest{
					{Name: []byte("l3"), Ttl: ttl}, {Name: []byte("l4"), Lease: lease.ID}, {Name: []byte("l4"), Ttl: ttl}, // the last one waits
				} {
					s, err := services.NewLocksClient(c).Hold(ctx, r)
					must.OK(t, err)
					_, err = s.Recv()
					must.OK(t, err)
				}
				tc.end(t, c, cancel)
				if got := c.keys(t); got != tc.left {
					t.Errorf("%d owner keys are left, want %d", got, tc.left)
				}
				c.stop()
				if time.Sleep((ttl + 2) * time.Second); c.keys(t) != 0 {
					t.Error("owner keys are left after the TTL")
				}
			})
		})
	}
}

// A client that cancels a stream before its first message leaves no key behind.
func TestHoldCanceledEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockClient(t)
		lease, err := services.NewLeaseClient(c).LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 600})
		must.OK(t, err)
		for yields := range 40 {
			ctx, cancel := context.WithCancel(t.Context())
			_, err := services.NewLocksClient(c).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease.ID})
			must.OK(t, err)
			for range yields {
				runtime.Gosched()
			}
			if cancel(); c.keys(t) != 0 {
				t.Fatalf("a key is left after %d yields", yields)
			}
		}
	})
}

// guessing is a stream whose member reports a loss, although the lease lives, and then ends the stream.
type guessing struct {
	grpc.ClientStream
	lost bool
}

func (s *guessing) RecvMsg(m any) error {
	if s.lost {
		return io.EOF
	}
	err := s.ClientStream.RecvMsg(m)
	if r, ok := m.(*coorddpb.HoldResponse); ok {
		r.State, r.Reason, s.lost = coorddpb.HoldState_HOLD_LOST, coorddpb.HoldReason_HOLD_REASON_LEASE_ENDED, true
	}
	return err
}

// The proxy releases a lock whose loss it has passed on, because the client will not.
func TestReleaseAfterLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockClient(t, grpc.WithChainStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			open grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			s, err := open(ctx, d, conn, method, opts...)
			return &guessing{ClientStream: s}, err
		}))
		lease, err := services.NewLeaseClient(c).LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 600})
		must.OK(t, err)
		s, err := services.NewLocksClient(c).Hold(t.Context(), &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease.ID})
		must.OK(t, err)
		if m, err := s.Recv(); m.GetState() != coorddpb.HoldState_HOLD_LOST || c.keys(t) != 0 {
			t.Errorf("after %v, %v, %d keys are left", m, err, c.keys(t))
		}
	})
}

// The release of a canceled stream spares a key that another call with the same lease uses.
func TestReleaseSparesOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockClient(t)
		grant := func() int64 {
			return must.Get(services.NewLeaseClient(c).LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 600}))(t).ID
		}
		a, b := grant(), grant()
		hold := func(lease, delay int64) (cancel func()) {
			ctx, cancel := context.WithCancel(t.Context())
			s := must.Get(services.NewLocksClient(c).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease, LockDelayMs: delay}))(t)
			must.Get(s.Recv())(t)
			return cancel
		}
		lock := func(lease int64) <-chan error {
			done := make(chan error, 1)
			go func() {
				_, err := services.NewLockClient(c).Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l"), Lease: lease})
				done <- err
			}()
			c.keys(t) // lets the call write its key
			return done
		}
		end := func(who string, cancel func(), left int64) {
			t.Helper()
			if cancel(); c.keys(t) != left {
				t.Fatalf("after the end of %s, %d keys are left, want %d", who, c.keys(t), left)
			}
		}

		holder := hold(a, 0)
		must.OK(t, <-lock(a))
		end("a holder before Lock", holder, 1)
		end("a waiter with a guard", hold(b, 60_000), 1)
		waiter := hold(b, 0)
		waiting := lock(b)
		end("a waiter before Lock", waiter, 2)
		end("a waiter after Lock", hold(b, 0), 1) // the latest call decides, as at a member
		if err := <-waiting; err == nil {
			t.Fatal("Lock has succeeded without its key")
		}
		waiting = lock(b)
		first, second := hold(a, 0), hold(a, 0)
		end("a holder before another stream", first, 2)
		end("the last holder", second, 1)
		must.OK(t, <-waiting)
	})
}

// The end of a stream revokes its session, unless a later call has taken over the key.
func TestReleaseOfSession(t *testing.T) {
	for _, repeated := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newLockClient(t)
			ctx, cancel := context.WithCancel(t.Context())
			m := must.Get(must.Get(services.NewLocksClient(c).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("l")}))(t).Recv())(t)
			if repeated {
				must.Get(services.NewLockClient(c).Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l"), Lease: m.Lease}))(t)
			}
			cancel()
			keys := c.keys(t)
			ttl := must.Get(services.NewLeaseClient(c).LeaseTimeToLive(t.Context(), &rpcpb.LeaseTimeToLiveRequest{ID: m.Lease}))(t).TTL
			if (keys == 1) != repeated || (ttl > 0) != repeated {
				t.Errorf("repeated %v: %d keys are left, and the lease has a TTL of %d", repeated, keys, ttl)
			}
		})
	}
}

// The proxy releases the lock of a canceled stream, but that does not end the lock delay.
func TestReleaseKeepsLockDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = time.Minute
		c := newLockClient(t)
		ctx, cancel := context.WithCancel(t.Context())
		r := &coorddpb.HoldRequest{Name: []byte("l"), Ttl: 600, LockDelayMs: delay.Milliseconds()}
		must.Get(must.Get(services.NewLocksClient(c).Hold(ctx, r))(t).Recv())(t)
		begin := time.Now()
		cancel()
		must.Get(services.NewLockClient(c).Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l")}))(t)
		if took := time.Since(begin); took < delay || took > delay+time.Second {
			t.Errorf("the lock was free after %v", took)
		}
	})
}

// A lock without a lease is renewed while its client is connected. Then it lasts for the rest of its TTL.
func TestLockWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 20
		c := newLockClient(t)
		must.Get(services.NewLockClient(c).Lock(t.Context(), &lockpb.LockRequest{Name: []byte("l"), Ttl: ttl}))(t)
		time.Sleep(2 * ttl * time.Second)
		must.OK(t, c.Close())
		time.Sleep(ttl / 2 * time.Second)
		if c.keys(t) != 1 {
			t.Fatal("the lock has ended before its TTL")
		}
		time.Sleep(ttl * time.Second)
		if c.keys(t) != 0 {
			t.Error("the lock is renewed without its client")
		}
	})
}
