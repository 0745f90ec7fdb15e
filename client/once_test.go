package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol"
)

// lossy is a real cluster whose connections to clients can lose answers.
type lossy struct {
	t       *testing.T
	nodes   []*embed.Node
	metrics *prometheus.Registry // of a single node
	dial    atomic.Pointer[func(ctx context.Context, network, address string) (net.Conn, error)]
	// lose is asked when data arrive at a client. If it returns true, the connection breaks instead.
	lose   atomic.Pointer[func() bool]
	silent atomic.Bool // data for clients wait
}

func withLossy(t *testing.T, size int, test func(l *lossy)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{t: t, metrics: prometheus.NewRegistry()}
		if size > 1 {
			l.nodes = testnode.Cluster(t, size, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		} else {
			cfg := embed.NewTestConfig(t.TempDir())
			cfg.Registerer, cfg.Heartbeat, cfg.ElectionTimeout = l.metrics, time.Second, 10*time.Second
			n, err := embed.Start(t.Context(), cfg)
			must.OK(t, err)
			t.Cleanup(func() { _ = n.Close() })
			l.nodes = []*embed.Node{n}
		}
		for _, n := range l.nodes {
			for {
				offer, err := services.NewCallsClient(n.Conn()).Begin(t.Context(), new(coorddpb.BeginRequest))
				if must.OK(t, err); offer.Origin != 0 {
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := l.nodes[address[1]-'0'].Dialer()(ctx, address)
			return &lossyConn{conn, l}, err
		}
		l.dial.Store(&dial)
		test(l)
	})
}

type lossyConn struct {
	net.Conn
	l *lossy
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for c.l.silent.Load() {
		time.Sleep(10 * time.Millisecond)
	}
	if lose := c.l.lose.Load(); lose != nil && n > 30 && (*lose)() { // frames that only control the connection are shorter
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

func (l *lossy) client(opts ...client.Option) *client.Client {
	var endpoints []string
	for i := range l.nodes {
		endpoints = append(endpoints, testnode.Name(i))
	}
	c, err := client.New(endpoints, append(opts, client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		return (*l.dial.Load())(ctx, network, address)
	}))...)
	must.OK(l.t, err)
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

// loseOne loses the next answer, and calls meanwhile before the client can notice that.
func (l *lossy) loseOne(meanwhile func()) {
	synctest.Wait()
	lose := func() bool { l.lose.Store(nil); meanwhile(); return true }
	l.lose.Store(&lose)
}

func (l *lossy) put(c *client.Client, key string) {
	l.t.Helper()
	_, err := c.Put(deadline(l.t, time.Minute), key, "v")
	must.OK(l.t, err)
}

func (l *lossy) version(key string) int64 {
	l.t.Helper()
	resp, err := l.nodes[0].Client().Get(deadline(l.t, time.Minute), key)
	if must.OK(l.t, err); len(resp.Kvs) == 0 {
		return 0
	}
	return resp.Kvs[0].Version
}

// Writers count with puts while connections break. Each put succeeds, runs once, and returns the pair that it has replaced.
func TestWritesRunOnce(t *testing.T) {
	testenv.SkipLong(t)
	replaceMetadata := func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return next(metadata.NewOutgoingContext(ctx, nil), method, req, resp, cc, opts...)
	}
	for name, test := range map[string]struct {
		opts   []client.Option
		prefix string
	}{
		"batched":     {},
		"user":        {opts: []client.Option{client.WithCredentials("root", "secret")}},
		"namespace":   {opts: []client.Option{namespace.Option("ns/")}, prefix: "ns/"},
		"interceptor": {opts: []client.Option{client.WithGRPC(grpc.WithChainUnaryInterceptor(replaceMetadata))}},
	} {
		t.Run(name, func(t *testing.T) {
			withLossy(t, 3, func(l *lossy) {
				if name == "user" {
					l.enableAuth()
				}
				l.count(l.client(test.opts...), test.prefix)
			})
		})
	}
}

func (l *lossy) enableAuth() {
	ctx, c := deadline(l.t, time.Minute), services.NewAuthClient(l.nodes[0].Conn())
	_, err := c.UserAdd(ctx, &rpcpb.AuthUserAddRequest{Name: "root", Password: "secret"})
	must.OK(l.t, err)
	_, err = c.UserGrantRole(ctx, &rpcpb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	must.OK(l.t, err)
	_, err = c.AuthEnable(ctx, new(rpcpb.AuthEnableRequest))
	must.OK(l.t, err)
}

func (l *lossy) count(c *client.Client, prefix string) {
	const writers, each = 8, 60
	var mu sync.Mutex
	lost, rng := 0, rand.New(rand.NewPCG(testenv.SeedOr(l.t, 0), 0))
	lose := func() bool {
		mu.Lock()
		defer mu.Unlock()
		if rng.IntN(12) == 0 {
			lost++
			return true
		}
		return false
	}
	for range 3 * len(l.nodes) {
		l.put(c, "first")
		synctest.Wait()
	}
	l.lose.Store(&lose)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range int64(each) {
				var opts []client.PutOption
				if w%2 == 0 { // the other writers use batches
					opts = append(opts, client.WithPrevKV())
				}
				resp, err := c.Put(deadline(l.t, 10*time.Minute), fmt.Sprint(w), "v", opts...)
				if err != nil || opts != nil && resp.PrevKv.GetVersion() != i {
					l.t.Errorf("put %d: %v, %v", i, resp, err)
					return
				}
			}
		})
	}
	wg.Wait()
	for w := range writers {
		if v := l.version(fmt.Sprint(prefix, w)); v != each {
			l.t.Errorf("version %d after %d puts", v, each)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if lost == 0 {
		l.t.Error("no answer was lost")
	}
}

func TestRepeatedWriteHasFirstResult(t *testing.T) {
	withLossy(t, 1, func(l *lossy) {
		ctx, c, other := deadline(l.t, time.Minute), l.client(), l.nodes[0].Client()
		l.put(c, "a")
		l.loseOne(func() { l.put(other, "a") })
		deleted, err := c.Delete(ctx, "a")
		if err != nil || deleted.Deleted != 1 || l.version("a") != 1 {
			t.Errorf("delete: %v, %v", deleted, err)
		}
		l.loseOne(func() { l.put(other, "b") })
		txn, err := c.Txn(ctx).If(client.Version("b").Equal(0)).Then(client.OpPut("b", "mine"), client.OpGet("b")).Commit()
		if err != nil || !txn.Succeeded || string(txn.Responses[1].GetResponseRange().Kvs[0].Value) != "mine" {
			t.Errorf("transaction: %v, %v", txn, err)
		}
		l.loseOne(func() { l.put(other, "c") })
		if _, err := c.Put(ctx, "c", "", client.WithIgnoreValue()); err != errs.ErrKeyNotFound || l.version("c") != 1 {
			t.Errorf("put that has failed: %v", err)
		}
	})
}

// The client loses the answer to its question whether writes can be repeated, and then that to its first write.
func TestFirstWriteRunsOnce(t *testing.T) {
	withLossy(t, 1, func(l *lossy) {
		var offerLost, writeLost atomic.Bool
		loseOffer := func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := next(ctx, method, req, resp, cc, opts...)
			if offer, ok := resp.(*coorddpb.BeginResponse); ok && !offerLost.Swap(true) {
				offer.Reset()
				return status.Error(codes.Unavailable, "error reading from server: EOF")
			}
			return err
		}
		loseWrite := func() bool { return l.version("k") == 1 && !writeLost.Swap(true) }
		l.lose.Store(&loseWrite)
		l.put(l.client(client.WithGRPC(grpc.WithChainUnaryInterceptor(loseOffer))), "k")
		synctest.Wait()
		l.lose.Store(nil)
		if v := l.version("k"); v != 1 || !offerLost.Load() || !writeLost.Load() {
			l.t.Errorf("version %d; offer lost: %t; answer to the write lost: %t", v, offerLost.Load(), writeLost.Load())
		}
	})
}

// With several endpoints, an attempt has a limit of its own. A connection that breaks near it is no reason to hurry.
func TestLateBreakBeforeFirstWrite(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		var begins atomic.Int64
		loseOffer := func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := next(ctx, method, req, resp, cc, opts...)
			if offer, ok := resp.(*coorddpb.BeginResponse); ok && begins.Add(1) == 1 {
				offer.Reset()
				time.Sleep(time.Second)
				return status.Error(codes.Unavailable, "error reading from server: EOF")
			}
			return err
		}
		c := l.client(client.WithGRPC(grpc.WithChainUnaryInterceptor(loseOffer)))
		large := strings.Repeat("v", 256<<10) // such a write does not leave a slow endpoint
		must.Get(c.Put(deadline(l.t, time.Minute), "k", large))(l.t)
		if n := begins.Load(); n != 2 {
			l.t.Errorf("the write was sent after %d calls of Begin", n)
		}
	})
}

// A proxy without a route for the service Calls may answer as if the member were down.
func TestWriteWithoutRouteForIDs(t *testing.T) {
	for delay, begins := range map[time.Duration]int64{0: 2, 3 * time.Second: 1} {
		withLossy(t, 1, func(l *lossy) {
			f := &front{noBegin: true, beginDelay: delay}
			l.behind(f)
			must.Get(l.client().Put(deadline(l.t, 5*time.Second), "k", "v"))(l.t)
			if v := l.version("k"); v != 1 || f.begins.Load() != begins {
				l.t.Errorf("delay %v: the key has version %d after %d calls of Begin", delay, v, f.begins.Load())
			}
		})
	}
}

func TestOutcomeRemainsUnknown(t *testing.T) {
	for name, meanwhile := range map[string]func(l *lossy, cancel func()){
		"context ends": func(_ *lossy, cancel func()) { cancel() },
		"history is compacted": func(l *lossy, _ func()) {
			resp, _ := l.nodes[0].Client().Put(l.t.Context(), "other", "")
			_, _ = l.nodes[0].Client().Compact(l.t.Context(), resp.Header.Revision)
		},
		"repeat is refused": func(l *lossy, _ func()) { l.enableAuth() },
		"another cluster": func(l *lossy, _ func()) {
			n := testnode.Start(l.t)
			time.Sleep(10 * time.Second)
			dial := func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dialer()(ctx, address) }
			l.dial.Store(&dial)
		},
		"server without the feature": func(l *lossy, _ func()) {
			n := newNetwork(l.t, testnode.Name(0))
			ran := new(atomic.Int64)
			n.at(testnode.Name(0)).onPut = puts(ran, nil)
			l.t.Cleanup(func() {
				if ran.Load() > 0 {
					l.t.Error("the write was sent to a server that runs it again")
				}
			})
			dial := n.dial
			l.dial.Store(&dial)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLossy(t, 1, func(l *lossy) {
				ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
				defer cancel()
				c := l.client(client.WithKeepAlive(time.Minute, time.Minute))
				l.put(c, "k")
				l.loseOne(func() { meanwhile(l, cancel) })
				if _, err := c.Put(ctx, "k", "v", client.WithPrevKV()); !errors.Is(err, client.ErrUnknownOutcome) || errors.Is(err, context.DeadlineExceeded) {
					l.t.Errorf("got %v", err)
				}
				if v := l.version("k"); v != 2 {
					l.t.Errorf("version %d", v)
				}
			})
		})
	}
}

// A write that gets no answer moves on like a read.
func TestWriteOutlastsSilence(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		c := l.client()
		for range 30 {
			l.put(c, "k")
		}
		l.silent.Store(true)
		time.AfterFunc(5*time.Second, func() { l.silent.Store(false) })
		if l.put(c, "k"); l.version("k") != 31 {
			t.Errorf("version %d", l.version("k"))
		}
	})
}

// Each call in a batch has the time limit of an attempt, from its own beginning.
func TestAttemptInBatchHasLimit(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		policy := client.DefaultRetryPolicy()
		policy.MaxAttempts, policy.PerTry = 1, time.Second
		c := l.client(client.WithRetry(policy))
		for range 60 {
			_, err := c.Get(deadline(l.t, time.Minute), "k")
			must.OK(l.t, err)
			synctest.Wait()
		}
		l.silent.Store(true)
		defer l.silent.Store(false)
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				begin := time.Now()
				if _, err := c.Get(deadline(l.t, time.Minute), "k"); err == nil || time.Since(begin) != policy.PerTry {
					t.Errorf("got %v after %v", err, time.Since(begin))
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		wg.Wait()
	})
}

// batches returns the number of open streams of batches.
func (l *lossy) batches() (open int) {
	families, err := l.metrics.Gather()
	must.OK(l.t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			switch {
			case !strings.Contains(m.String(), `"Batch"`):
			case f.GetName() == "grpc_server_started_total":
				open += int(m.Counter.GetValue())
			case f.GetName() == "grpc_server_handled_total":
				open -= int(m.Counter.GetValue())
			}
		}
	}
	return open
}

// A stream of batches exists only while the client is busy. Calls beyond its bound, and large ones, are plain calls.
func TestBatches(t *testing.T) {
	withLossy(t, 1, func(l *lossy) {
		c := l.client()
		if l.put(c, "k"); l.batches() != 0 {
			t.Error("one call has opened a stream")
		}
		for range 20 {
			l.put(c, "k")
		}
		if synctest.Wait(); l.batches() != 1 {
			t.Fatalf("%d streams", l.batches())
		}
		l.silent.Store(true)
		l.put(l.nodes[0].Client(), "other")
		var wg sync.WaitGroup
		for range protocol.BatchMaxOpen + 50 {
			wg.Go(func() { l.put(c, "many") })
		}
		wg.Go(func() { l.put(c, strings.Repeat("large", 10_000)) })
		if _, err := c.Put(deadline(l.t, 100*time.Millisecond), "given up", ""); !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("got %v", err)
		}
		l.silent.Store(false)
		if wg.Wait(); l.version("many") != protocol.BatchMaxOpen+50 {
			t.Errorf("version %d", l.version("many"))
		}
		if time.Sleep(3 * time.Second); l.batches() != 0 {
			t.Error("the stream of an idle client is open")
		}
	})
}

// A key holds at all members for its lifetime, whoever leads meanwhile, and expires soon after.
func TestIdempotencyKey(t *testing.T) {
	testenv.SkipLong(t)
	withLossy(t, 3, func(l *lossy) {
		c := l.client()
		put := func(value string, keys ...string) (int64, error) {
			resp, err := c.Put(metadata.NewOutgoingContext(l.t.Context(), metadata.MD{headers.IdempotencyKey: keys}), "k", value)
			return resp.GetHeader().GetRevision(), err
		}
		for _, keys := range [][]string{{""}, {`""`}, {"a", "b"}, {strings.Repeat("a", 256)}} {
			if _, err := put("v", keys...); err != errs.ErrIdempotencyKeyInvalid {
				l.t.Errorf("%q: %v", keys, err)
			}
		}
		first, err := put("v", "a")
		must.OK(l.t, err)
		if _, err := put("other", `"a"`); err != errs.ErrIdempotencyKeyReused {
			l.t.Errorf("another request: %v", err)
		}
		time.Sleep(5 * time.Minute)
		leader := slices.IndexFunc(l.nodes, func(n *embed.Node) bool { return n.Leader() == n.ID() })
		must.OK(l.t, l.nodes[leader].Close())
		time.Sleep(5 * time.Minute)
		for range l.nodes {
			if got, err := put("v", "a"); got != first {
				l.t.Fatalf("revision %d, and %d at first: %v", got, first, err)
			}
		}
		time.Sleep(3 * time.Minute)
		if got, err := put("v", "a"); got <= first {
			l.t.Errorf("the key has not expired: %v", err)
		}
	})
}

// A busy client sends its writes to the leader, whichever member that is, and spreads its reads.
func TestRoutes(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		ctx, c := deadline(l.t, time.Minute), l.client()
		for range 2 {
			var h *rpcpb.ResponseHeader
			for i := range 60 {
				resp, err := c.Put(ctx, "k", "v")
				must.OK(l.t, err)
				if h = resp.Header; i >= 50 && h.MemberId != h.LeaderId {
					l.t.Fatalf("put %d: %v", i, h)
				}
				synctest.Wait()
			}
			at := slices.IndexFunc(l.nodes, func(n *embed.Node) bool { return n.ID() == h.LeaderId })
			_, err := c.MoveLeader(ctx, testnode.Name(at), l.nodes[(at+1)%3].ID())
			must.OK(l.t, err)
		}
		reads := map[uint64]int{}
		for range 1600 {
			resp, err := c.Get(ctx, "k", client.WithSerializable())
			must.OK(l.t, err)
			reads[resp.Header.MemberId]++
		}
		for _, n := range l.nodes {
			if reads[n.ID()] < 256 {
				l.t.Errorf("reads by member: %v", reads)
			}
		}
	})
}

// Interceptors that were safe without ids are safe with them.
func TestInterceptorsOfRepeatedWrites(t *testing.T) {
	var calls atomic.Int64
	for name, intercept := range map[string]func(ctx context.Context, send func(context.Context) error) error{
		"repeats a refusal": func(ctx context.Context, send func(context.Context) error) error {
			if calls.Add(1) == 3 { // the first attempt after the lost answer
				_ = send(ctx) // and treats the answer as a refusal
			}
			return send(ctx)
		},
		"adds keys": func(ctx context.Context, send func(context.Context) error) error {
			return send(metadata.AppendToOutgoingContext(ctx, headers.IdempotencyKey, fmt.Sprint(calls.Add(1))))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLossy(t, 1, func(l *lossy) {
				calls.Store(0)
				c := l.client(client.WithGRPC(grpc.WithChainUnaryInterceptor(
					func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
						send := func(ctx context.Context) error { return next(ctx, method, req, resp, cc, opts...) }
						if method != services.KV_Put_FullMethodName {
							return send(ctx)
						}
						return intercept(ctx, send)
					})))
				l.put(c, "k")
				l.loseOne(func() {})
				if _, err := c.Put(deadline(l.t, time.Minute), "k", "v"); err != nil && !errors.Is(err, client.ErrUnknownOutcome) || l.version("k") != 2 {
					l.t.Errorf("version %d: %v", l.version("k"), err)
				}
			})
		})
	}
}

// The time limit of an attempt ends neither a write that cannot be repeated, nor one that waits for its login.
func TestSlowWritesComeThrough(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		l.enableAuth()
		policy := client.DefaultRetryPolicy()
		policy.MaxAttempts = 1
		for _, retry := range []client.RetryPolicy{policy, client.DefaultRetryPolicy()} {
			c := l.client(client.WithRetry(retry), client.WithCredentialsFrom(func(ctx context.Context) (string, string, error) {
				return "root", "secret", clock.Sleep(ctx, 3*time.Second)
			}))
			l.put(c, "k")
		}
	})
}
