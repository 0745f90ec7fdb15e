package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/clock"
)

// balancer routes each call to a member of a real cluster, and answers pings itself. New calls go to the first member.
// When that has hung for checkDelay, they go to the second.
type balancer struct {
	*lossy
	listener *bufconn.Listener
	members  []*grpc.ClientConn
	direct   *client.Client // of the last member

	hung    atomic.Pointer[time.Time] // since when the first member has hung, or nil
	rotates atomic.Bool               // new calls go to all members in turn
	delay   atomic.Int64              // of each response but those to probes

	mu     sync.Mutex
	total  int
	calls  map[string]int // by method
	stray  string         // the next calls of this method go to the first member, even if that hangs
	strays int            // the number of those calls
}

const checkDelay = 3 * time.Second

func withBalancer(t *testing.T, test func(b *balancer)) {
	withLossy(t, 3, func(l *lossy) {
		b := &balancer{lossy: l, listener: bufconn.Listen(1 << 20), direct: l.nodes[2].Client(), calls: map[string]int{}}
		for _, n := range l.nodes {
			conn := must.Get(grpc.NewClient("passthrough:///member", grpc.WithContextDialer(n.Dialer()),
				grpc.WithTransportCredentials(insecure.NewCredentials())))(l.t)
			l.t.Cleanup(func() { _ = conn.Close() })
			b.members = append(b.members, conn)
		}
		server := grpc.NewServer(grpc.UnknownServiceHandler(b.relay), grpc.WaitForHandlers(true),
			grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))
		go func() { _ = server.Serve(b.listener) }()
		l.t.Cleanup(server.Stop)
		test(b)
	})
}

// client returns a client with a number of endpoints, which all lead to the balancer.
func (b *balancer) client(endpoints int, opts ...client.Option) *client.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return b.listener.DialContext(ctx) }
	c := must.Get(client.New([]string{"lb1", "lb2"}[:endpoints], append(opts, client.WithDialer(dial))...))(b.t)
	b.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (b *balancer) hang() { b.hung.Store(new(time.Now())) }

func (b *balancer) count(method string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.calls[method]
}

// route counts a call, and returns the index of its member.
func (b *balancer) route(method string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls[method]++
	b.total++
	if method == b.stray && b.strays > 0 {
		b.strays--
		return 0
	}
	if b.rotates.Load() {
		return b.total % len(b.members)
	}
	if since := b.hung.Load(); since != nil && time.Since(*since) >= checkDelay {
		return 1
	}
	return 0
}

func (b *balancer) relay(_ any, in grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(in)
	member := b.route(method)
	md, _ := metadata.FromIncomingContext(in.Context())
	ctx := metadata.NewOutgoingContext(in.Context(), md)
	out, err := b.members[member].NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	pass := func(receive, send func(any) error) error {
		for {
			m := new(emptypb.Empty) // keeps all fields as unknown ones
			err := receive(m)
			if member == 0 && b.hung.Load() != nil {
				<-ctx.Done()
				return ctx.Err()
			}
			if err == nil {
				err = send(m)
			}
			if err != nil {
				return err
			}
		}
	}
	go func() {
		if errors.Is(pass(in.RecvMsg, out.SendMsg), io.EOF) {
			_ = out.CloseSend()
		}
	}()
	err = pass(out.RecvMsg, func(m any) error {
		if method != services.Cluster_MemberList_FullMethodName {
			if err := clock.Sleep(ctx, time.Duration(b.delay.Load())); err != nil {
				return status.FromContextError(err).Err()
			}
		}
		return in.SendMsg(m)
	})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// behindBalancers runs a test with one endpoint, with two, and with authentication.
func behindBalancers(t *testing.T, test func(b *balancer, c *client.Client)) {
	for name, endpoints := range map[string]int{"one endpoint": 1, "two endpoints": 2, "password": 1} {
		t.Run(name, func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				var opts []client.Option
				if name == "password" {
					b.enableAuth()
					opts = append(opts, client.WithCredentials("root", "secret"))
					b.direct = must.Get(client.NewFromConn(b.nodes[2].Conn(), opts...))(b.t)
					defer b.direct.Close()
				}
				test(b, b.client(endpoints, opts...))
			})
		})
	}
}

// grant returns a lease that outlasts a test.
func (b *balancer) grant(c *client.Client) int64 {
	return must.Get(c.Grant(b.t.Context(), 3600))(b.t).ID
}

// occupy takes the lock "m" at the last member, and returns the function that releases it.
func (b *balancer) occupy() (release func()) {
	id := b.grant(b.direct)
	must.Get(b.direct.Lock(b.t.Context(), &lockpb.LockRequest{Name: []byte("m"), Lease: id}))(b.t)
	return func() { must.Get(b.direct.Revoke(b.t.Context(), client.LeaseID(id)))(b.t) }
}

func TestSessionOutlivesHungMemberBehindBalancer(t *testing.T) {
	behindBalancers(t, func(b *balancer, c *client.Client) {
		s := must.Get(concurrency.NewSession(b.t.Context(), c))(b.t)
		defer s.Close()
		time.Sleep(3 * time.Second) // shortly before the next renewal
		b.hang()
		time.Sleep(30 * time.Second)
		must.OK(b.t, s.Err())
	})
}

func TestWatchLeavesHungMemberBehindBalancer(t *testing.T) {
	behindBalancers(t, func(b *balancer, c *client.Client) {
		const puts = 10
		w := c.Watch(b.t.Context(), "k", client.WithCreatedNotify())
		must.Get(w.Next(b.t.Context()))(b.t)
		for i := range puts {
			if i == puts/2 {
				b.hang()
			}
			b.put(b.direct, "k")
			time.Sleep(100 * ms)
		}
		ctx := deadline(b.t, 15*time.Second)
		for version := int64(0); version < puts; {
			for _, e := range must.Get(w.Next(ctx))(b.t).Events {
				if version++; e.Kv.Version != version {
					b.t.Fatalf("got version %d, want %d", e.Kv.Version, version)
				}
			}
		}
	})
}

// The writes are plain calls at first, and part of batches after some more.
func TestCallsLeaveHungMemberBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	for _, before := range []int64{1, 40} {
		t.Run(fmt.Sprint(before, " writes before"), func(t *testing.T) {
			behindBalancers(t, func(b *balancer, c *client.Client) {
				for range before {
					b.put(c, "k")
					time.Sleep(10 * ms)
				}
				if batches := b.count(services.Calls_Batch_FullMethodName); (batches > 0) != (before > 1) {
					b.t.Fatalf("the client has opened %d streams of batches", batches)
				}
				b.hang()
				ctx := deadline(b.t, 20*time.Second)
				for range 40 {
					must.Get(c.Put(ctx, "k", "v"))(b.t)
					time.Sleep(200 * ms)
				}
				if got := must.Get(c.Get(ctx, "k"))(b.t).Kvs[0].Version; got != before+40 {
					b.t.Errorf("%d writes ran %d times", before+40, got)
				}
			})
		})
	}
}

func TestLockLeavesHungMemberBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	for name, arrives := range map[string]bool{"in the queue": true, "before the request": false} {
		t.Run(name, func(t *testing.T) {
			behindBalancers(t, func(b *balancer, c *client.Client) {
				release, id := b.occupy(), b.grant(c)
				ctx := deadline(b.t, time.Minute)
				c.KeepAlive(ctx, client.LeaseID(id))
				if !arrives {
					b.hang()
				}
				done := make(chan error, 1)
				go func() {
					_, err := c.Lock(ctx, &lockpb.LockRequest{Name: []byte("m"), Lease: id})
					done <- err
				}()
				time.Sleep(time.Second)
				synctest.Wait()
				b.hang()
				release()
				must.OK(b.t, <-done)
				time.Sleep(20 * time.Second) // the first request ends
				if got := must.Get(c.ListLocks(b.t.Context(), "m", 0))(b.t); len(got.Holders) != 1 || got.Holders[0].Lease != id {
					b.t.Errorf("the lock has the holders %v, want the lease %d", got.Holders, id)
				}
			})
		})
	}
}

func TestScanLeavesHungMemberBehindBalancer(t *testing.T) {
	behindBalancers(t, func(b *balancer, c *client.Client) {
		b.put(c, "k1")
		b.put(c, "k2")
		scan := must.Get(c.Scan(deadline(b.t, time.Minute), "k", client.WithPrefix()))(b.t)
		b.hang()
		var keys []string
		for kv, err := range scan.All() {
			must.OK(b.t, err)
			keys = append(keys, string(kv.Key))
		}
		if got := strings.Join(keys, " "); got != "k1 k2" {
			b.t.Errorf("the scan has returned %q", got)
		}
	})
}

// The gRPC proxy passes the end of such a stream on to its client.
func TestHoldEndsAtHungMemberBehindBalancer(t *testing.T) {
	for _, state := range []coorddpb.HoldState{coorddpb.HoldState_HOLD_HELD, coorddpb.HoldState_HOLD_WAITING} {
		t.Run(state.String(), func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				release := func() {}
				if state == coorddpb.HoldState_HOLD_WAITING {
					release = b.occupy()
				}
				locks := services.NewLocksClient(b.client(1).Conn())
				stream := must.Get(locks.Hold(deadline(b.t, 2*time.Minute), &coorddpb.HoldRequest{Name: []byte("m")}))(b.t)
				for must.Get(stream.Recv())(b.t).State != state {
				}
				b.hang()
				release()
				if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
					b.t.Errorf("the stream has ended with %v", err)
				}
			})
		})
	}
}

func TestQuietStreamsStayBehindBalancer(t *testing.T) {
	withBalancer(t, func(b *balancer) {
		b.rotates.Store(true)
		c, ctx := b.client(1, client.WithIdleChecks(time.Second)), b.t.Context()
		b.occupy()
		s := must.Get(concurrency.NewSession(ctx, c))(b.t)
		defer s.Close()
		request := &lockpb.LockRequest{Name: []byte("m"), Lease: b.grant(c)}
		go func() { _, _ = c.Lock(ctx, request) }()
		ended := make(chan error, 2)
		for _, name := range []string{"m", "free"} {
			hold := must.Get(services.NewLocksClient(c.Conn()).Hold(ctx, &coorddpb.HoldRequest{Name: []byte(name)}))(b.t)
			go func() {
				var err error
				for err == nil {
					_, err = hold.Recv()
				}
				ended <- err
			}()
		}
		quiet := c.Watch(ctx, "k", client.WithProgressNotify())
		c.Watch(ctx, "k", client.WithOwnStream(), client.WithRev(1000)) // its member ignores progress requests
		if r, err := quiet.Next(deadline(b.t, 30*time.Second)); err == nil {
			b.t.Errorf("the watcher has got the answer to a ping: %+v", r)
		}
		select {
		case err := <-ended:
			b.t.Errorf("a Hold stream has ended: %v", err)
		case <-time.After(2 * time.Minute):
		}
		for method, want := range map[string]int{
			services.Watch_Watch_FullMethodName:          2,
			services.Lease_LeaseKeepAlive_FullMethodName: 1,
			services.Lock_Lock_FullMethodName:            1,
		} {
			if got := b.count(method); got != want {
				b.t.Errorf("%d calls of %s, want %d", got, method, want)
			}
		}
	})
}

// The member answers probes at once, and all else after 5 s.
func TestOnlyMemberKeepsItsWorkIfSlow(t *testing.T) {
	withBalancer(t, func(b *balancer) {
		c, ctx := b.client(1, client.WithIdleChecks(time.Second)), b.t.Context()
		id := must.Get(c.Grant(ctx, 30))(b.t).ID
		b.delay.Store(int64(5 * time.Second))
		keeper := c.KeepAlive(ctx, client.LeaseID(id), client.EndWhenUnconfirmed(30*time.Second))
		c.Watch(ctx, "k")
		must.Get(c.Get(ctx, "k"))(b.t)
		time.Sleep(time.Minute)
		must.OK(b.t, keeper.Err())
		for _, method := range []string{services.Watch_Watch_FullMethodName, services.KV_Range_FullMethodName} {
			if got := b.count(method); got != 1 {
				b.t.Errorf("%d calls of %s, want 1", got, method)
			}
		}
	})
}

// All members answer probes at once, and all else late. Nothing takes longer than its first request.
func TestSlowMembersKeepTheirWorkBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	type prepare func(b *balancer, c *client.Client) (work func(ctx context.Context) error)
	write := func(before int) prepare {
		return func(b *balancer, c *client.Client) func(context.Context) error {
			for range before {
				b.put(c, "n")
				time.Sleep(10 * ms)
			}
			return func(ctx context.Context) error {
				_, err := c.Put(ctx, "n", "v")
				if got := must.Get(b.direct.Get(b.t.Context(), "n"))(b.t).Kvs[0].Version; got != int64(before)+1 {
					b.t.Errorf("%d writes ran %d times", before+1, got)
				}
				return err
			}
		}
	}
	for name, prepare := range map[string]prepare{
		"write": write(1),
		"batch": write(40),
		"read": func(_ *balancer, c *client.Client) func(context.Context) error {
			return func(ctx context.Context) error {
				_, err := c.Get(ctx, "k")
				return err
			}
		},
		"watch": func(_ *balancer, c *client.Client) func(context.Context) error {
			return func(ctx context.Context) error {
				_, err := c.Watch(ctx, "k", client.WithCreatedNotify()).Next(ctx)
				return err
			}
		},
		"scan": func(b *balancer, c *client.Client) func(context.Context) error {
			b.put(c, "k")
			scan := must.Get(c.Scan(deadline(b.t, 21*time.Second), "k"))(b.t)
			return func(context.Context) error {
				for _, err := range scan.All() {
					return err
				}
				return io.EOF
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				c := b.rotatingClient(1)
				work := prepare(b, c)
				b.delay.Store(int64(20 * time.Second))
				must.OK(b.t, work(deadline(b.t, 21*time.Second)))
			})
		})
	}
}

// rotatingClient makes the balancer use all members, and returns a client that has seen several.
func (b *balancer) rotatingClient(endpoints int, opts ...client.Option) *client.Client {
	b.rotates.Store(true)
	c := b.client(endpoints, opts...)
	for range 6 {
		must.Get(c.MemberList(b.t.Context()))(b.t)
	}
	return c
}

func TestLeaseOutlivesSlowMembersBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	for delay, endpoints := range map[time.Duration]int{5 * time.Second: 2, 6 * time.Second: 1, 14 * time.Second: 1} {
		t.Run(delay.String(), func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				c, ctx := b.rotatingClient(endpoints), b.t.Context()
				id := must.Get(c.Grant(ctx, 30))(b.t).ID
				keeper := c.KeepAlive(ctx, client.LeaseID(id), client.EndWhenUnconfirmed(30*time.Second))
				<-keeper.Renewed()
				b.delay.Store(int64(delay))
				time.Sleep(90 * time.Second)
				must.OK(b.t, keeper.Err())
			})
		})
	}
}

// A second request would create a second session.
func TestSlowTryLockIsSentOnce(t *testing.T) {
	withBalancer(t, func(b *balancer) {
		c := b.rotatingClient(1)
		b.delay.Store(int64(20 * time.Second))
		r := must.Get(c.Lock(b.t.Context(), &lockpb.LockRequest{Name: []byte("m"), Try: true}))(b.t)
		if got := b.count(services.Lock_Lock_FullMethodName); got != 1 || !r.Acquired {
			b.t.Errorf("%d requests, and the response %v", got, r)
		}
	})
}

func TestSemaphoreLeavesHungMemberBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	behindBalancers(t, func(b *balancer, c *client.Client) {
		release := b.occupy()
		s := must.Get(concurrency.NewSession(b.t.Context(), c))(b.t)
		defer s.Close()
		m, done := concurrency.NewSemaphore(s, "m", 1), make(chan error, 1)
		ctx := deadline(b.t, time.Minute)
		go func() { done <- m.Lock(ctx) }()
		time.Sleep(time.Second)
		b.hang()
		release()
		must.OK(b.t, <-done)
		time.Sleep(20 * time.Second) // the first request ends
		must.OK(b.t, m.Unlock(b.t.Context()))
	})
}

// A waiter lists a long queue rarely or never, and still notices its turn at the next look.
func TestWaiterInLongQueueBehindBalancer(t *testing.T) {
	testenv.SkipLong(t)
	for name, test := range map[string]struct {
		request *lockpb.LockRequest
		lists   int
	}{
		"mutex":     {&lockpb.LockRequest{}, 0},
		"semaphore": {&lockpb.LockRequest{Limit: 3}, 0},
		"reader":    {&lockpb.LockRequest{Shared: true}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				c, ctx := b.rotatingClient(1, client.WithKeepAlive(ms, time.Minute)), b.t.Context()
				b.rotates.Store(false)
				var holder *lockpb.LockResponse
				for range max(test.request.Limit, 1) {
					hold := &lockpb.LockRequest{Name: []byte("m"), Lease: b.grant(b.direct), Limit: test.request.Limit}
					holder = must.Get(b.direct.Lock(ctx, hold))(b.t)
				}
				request, done := test.request, make(chan error, 1)
				request.Name = []byte("m")
				request.Lease = b.grant(c)
				limited := deadline(b.t, 90*time.Second)
				go func() {
					_, err := c.Lock(limited, request)
					done <- err
				}()
				time.Sleep(time.Second)
				for range 100 {
					id := b.grant(b.direct)
					must.Get(b.direct.Put(ctx, fmt.Sprintf("m/%x", id), "", client.WithLease(client.LeaseID(id))))(b.t)
				}
				time.Sleep(time.Minute)
				lists, reads := b.count(services.Locks_List_FullMethodName), b.count(services.KV_Range_FullMethodName)
				if lists != test.lists || reads > 14 {
					b.t.Errorf("the waiter has listed the queue %d times, and made %d reads", lists, reads)
				}
				b.hang()
				must.Get(b.direct.Delete(ctx, string(holder.Key)))(b.t)
				must.OK(b.t, <-done)
			})
		})
	}
}

func TestLateCallsShareProbes(t *testing.T) {
	withBalancer(t, func(b *balancer) {
		c := b.client(1, client.WithoutBatches())
		b.delay.Store(int64(10 * time.Second))
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() { _, _ = c.Get(b.t.Context(), "k") })
		}
		calls.Wait()
		if got := b.count(services.Cluster_MemberList_FullMethodName); got > 20 {
			b.t.Errorf("200 late calls have caused %d probes", got)
		}
	})
}

// The work is the first at its endpoint, and its member never responds there. So all responses name one other member.
func TestFirstWorkLeavesHungMemberBehindBalancer(t *testing.T) {
	for name, work := range map[string]func(ctx context.Context, b *balancer, c *client.Client) error{
		"scan": func(ctx context.Context, b *balancer, c *client.Client) error {
			b.put(c, "k")
			scan := must.Get(c.Scan(ctx, "k"))(b.t)
			must.OK(b.t, c.SetEndpoints("lb2"))
			b.hang()
			for _, err := range scan.All() {
				return err
			}
			return io.EOF
		},
		"watch": func(ctx context.Context, b *balancer, c *client.Client) error {
			b.hang()
			w := c.Watch(ctx, "k", client.WithCreatedNotify())
			time.Sleep(checkDelay + ms)
			must.Get(c.MemberList(ctx))(b.t)
			_, err := w.Next(ctx)
			return err
		},
		"lock": func(ctx context.Context, b *balancer, c *client.Client) error {
			release := b.occupy()
			request, done := &lockpb.LockRequest{Name: []byte("m"), Lease: b.grant(b.direct)}, make(chan error, 1)
			go func() {
				_, err := c.Lock(ctx, request)
				done <- err
			}()
			time.Sleep(time.Second)
			b.hang()
			release()
			return <-done
		},
		"hold": func(ctx context.Context, b *balancer, c *client.Client) error {
			b.hang()
			stream := must.Get(services.NewLocksClient(c.Conn()).Hold(ctx, &coorddpb.HoldRequest{Name: []byte("m")}))(b.t)
			if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
				return fmt.Errorf("the stream has ended with %v", err)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBalancer(t, func(b *balancer) {
				must.OK(b.t, work(deadline(b.t, time.Minute), b, b.client(1)))
			})
		})
	}
}
