package client_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/clock"
)

const ms = time.Millisecond

// lagging is three members that answer after a delay. A read of the key "big" takes a second more.
type lagging struct {
	*client.Client
	h                      *history
	lag                    [3]atomic.Int64
	calls, probes, streams atomic.Int64
	first                  atomic.Int64 // calls at the first member
}

func withLagging(t *testing.T, test func(*testing.T, *lagging), opts ...client.Option) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c"}
		n, l := newNetwork(t, names...), &lagging{h: newHistory()}
		for i, name := range names {
			wait := func(ctx context.Context, count *atomic.Int64) error {
				if count.Add(1); i == 0 && count == &l.calls {
					l.first.Add(1)
				}
				return clock.Sleep(ctx, time.Duration(l.lag[i].Load()))
			}
			m := n.at(name)
			m.onMemberList = func(ctx context.Context, _ *rpcpb.MemberListRequest) (*rpcpb.MemberListResponse, error) {
				return new(rpcpb.MemberListResponse), wait(ctx, &l.probes)
			}
			m.onPut = func(ctx context.Context, _ *rpcpb.PutRequest) (*rpcpb.PutResponse, error) {
				return new(rpcpb.PutResponse), wait(ctx, &l.calls)
			}
			m.onRange = func(ctx context.Context, r *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
				if string(r.Key) == "big" {
					_ = clock.Sleep(ctx, time.Second)
				}
				return new(rpcpb.RangeResponse), wait(ctx, &l.calls)
			}
			m.onWatch = func(g grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]) error {
				l.streams.Add(1)
				return l.h.watch(laggingWatch{g, &l.lag[i]})
			}
		}
		l.Client = n.client(names, opts...)
		synctest.Wait() // wait until all endpoints are connected
		test(t, l)
	})
}

type laggingWatch struct {
	grpc.BidiStreamingServer[rpcpb.WatchRequest, rpcpb.WatchResponse]
	lag *atomic.Int64
}

func (g laggingWatch) Send(r *rpcpb.WatchResponse) error {
	_ = clock.Sleep(g.Context(), time.Duration(g.lag.Load()))
	return g.BidiStreamingServer.Send(r)
}

func (l *lagging) set(lags ...time.Duration) {
	for i, d := range lags {
		l.lag[i].Store(int64(d))
	}
}

// read starts n reads at an interval, and returns the duration of the slowest.
func (l *lagging) read(t *testing.T, key string, n int, interval time.Duration) time.Duration {
	var wg sync.WaitGroup
	took := make([]time.Duration, n)
	for i := range n {
		wg.Go(func() {
			begin := time.Now()
			if _, err := l.Get(t.Context(), key); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(begin)
		})
		time.Sleep(interval)
	}
	wg.Wait()
	return slices.Max(took)
}

func TestSlowMemberIsAvoidedUntilItRecovers(t *testing.T) {
	withLagging(t, func(t *testing.T, l *lagging) {
		l.set(300 * ms)
		if took := l.read(t, "k", 200, 100*ms); took > 100*ms || l.first.Load() != 1 {
			t.Errorf("a read took %v, and the slow member got %d", took, l.first.Load())
		}
		l.set(0)
		time.Sleep(10 * time.Second)
		if l.read(t, "k", 9, ms); l.first.Load() != 4 {
			t.Errorf("the member got %d of 9 reads after its recovery", l.first.Load()-1)
		}
	})
}

func TestSecondAttemptsAreBounded(t *testing.T) {
	const n = 600
	for name, c := range map[string]struct {
		key      string
		lags     []time.Duration
		interval time.Duration
		extra    int64
	}{
		"large reads": {"big", nil, 20 * ms, 0},
		"all slow":    {"k", []time.Duration{300 * ms, 200 * ms, 400 * ms}, 20 * ms, 0},
		"burst":       {"k", []time.Duration{time.Second}, 0, n/10 + 5},
		// The calls that are in flight when the budget runs out are a debt.
		"overload": {"k", []time.Duration{3 * time.Second, 3 * time.Second, 3 * time.Second}, 200 * ms, n/10 + 5 + 10},
	} {
		t.Run(name, func(t *testing.T) {
			withLagging(t, func(t *testing.T, l *lagging) {
				l.set(c.lags...)
				if l.read(t, c.key, n, c.interval); l.calls.Load() > n+c.extra {
					t.Errorf("%d attempts for %d calls", l.calls.Load(), n)
				}
				if l.probes.Load() > n/5 {
					t.Errorf("%d probes for %d calls", l.probes.Load(), n)
				}
			})
		})
	}
}

// A write without an id is never sent twice. The first one waits for a probe instead.
func TestWriteWithoutIDAtSlowMember(t *testing.T) {
	withLagging(t, func(t *testing.T, l *lagging) {
		l.set(time.Hour)
		for range 4 {
			must.OK(t, put(t, l.Client))
		}
		l.set(time.Hour, 3*time.Second)
		for range 4 {
			must.OK(t, put(t, l.Client))
		}
		if l.calls.Load() != 8 {
			t.Errorf("%d attempts for 8 writes", l.calls.Load())
		}
	})
}

func TestWatchAloneLeavesSickMember(t *testing.T) {
	for name, c := range map[string]struct {
		lag, idle time.Duration
		opts      []client.Option
	}{
		"slow":   {lag: 300 * ms},
		"silent": {lag: time.Hour},
		"idle":   {time.Hour, 5 * time.Minute, []client.Option{client.WithIdleChecks(time.Second)}},
	} {
		t.Run(name, func(t *testing.T) {
			withLagging(t, func(t *testing.T, l *lagging) {
				w := l.Watch(t.Context(), "k", client.WithCreatedNotify())
				began(t, w)
				for i := range 60 {
					if time.Sleep(100 * ms); i == 30 {
						time.Sleep(c.idle)
						l.set(c.lag)
					}
					begin, rev := time.Now(), l.h.put("v", "k")
					if got := next(t, w).Events[0].Kv.ModRevision; got != rev || time.Since(begin) > 2*time.Second {
						t.Fatalf("revision %d after %v, want %d", got, time.Since(begin), rev)
					}
				}
				if l.streams.Load() != 2 {
					t.Errorf("%d streams, want 2", l.streams.Load())
				}
			}, c.opts...)
		})
	}
}

func TestHealthyClientProbesRarely(t *testing.T) {
	withLagging(t, func(t *testing.T, l *lagging) {
		l.read(t, "k", 100, 10*ms)
		if time.Sleep(time.Hour); l.probes.Load() != 0 {
			t.Errorf("%d probes without a watch", l.probes.Load())
		}
		began(t, l.Watch(t.Context(), "k", client.WithCreatedNotify()))
		if time.Sleep(20 * time.Minute); l.probes.Load() > 26 {
			t.Errorf("%d probes in 20 minutes", l.probes.Load())
		}
	})
}

// mutedConn holds back the responses of a member, which still gets all requests.
type mutedConn struct {
	net.Conn
	ctx   context.Context
	muted func() bool
}

func (c mutedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for err == nil && c.muted() {
		err = clock.Sleep(c.ctx, 50*ms)
	}
	return n, err
}

// mutable returns the index of the member that is muted for later clients, at first -1.
func (l *lossy) mutable() *atomic.Int32 {
	muted, inner := new(atomic.Int32), *l.dial.Load()
	muted.Store(-1)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := inner(ctx, network, address)
		return mutedConn{conn, l.t.Context(), func() bool { return muted.Load() == int32(address[1]-'0') }}, err
	}
	l.dial.Store(&dial)
	return muted
}

// Each member is muted in turn, so also the leader, which gets the writes in batches.
func TestLateWritesMoveAndRunOnce(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		muted := l.mutable()
		for i, opts := range [][]client.Option{nil, nil, nil, {client.WithoutBatches()}} {
			muted.Store(-1)
			c, key := l.client(opts...), fmt.Sprint(i)
			for n := range 50 {
				if n == 40 {
					muted.Store(int32(i % 3))
				}
				begin := time.Now()
				if l.put(c, key); time.Since(begin) > 500*ms {
					t.Errorf("client %d: write %d took %v", i, n, time.Since(begin))
				}
			}
			if v := l.version(key); v != 50 {
				t.Errorf("client %d: 50 writes ran %d times", i, v)
			}
		}
	})
}

func TestMovedLockKeepsItsPlace(t *testing.T) {
	withLossy(t, 3, func(l *lossy) {
		muted, direct, ctx := l.mutable(), l.nodes[1].Client(), l.t.Context()
		holders := make(chan int64, 3)
		for i, c := range []*client.Client{direct, l.client(), direct} {
			id := int64(i + 1)
			_, err := direct.Grant(ctx, 600, client.WithLeaseID(client.LeaseID(id)))
			must.OK(l.t, err)
			synctest.Wait() // all endpoints are connected, so the first call goes to the first one
			go func() {
				_, _ = c.Lock(ctx, &lockpb.LockRequest{Name: []byte("m"), Lease: id})
				holders <- id
			}()
			time.Sleep(200 * ms)
		}
		muted.Store(0)
		time.Sleep(4 * time.Second)
		_, err := direct.Revoke(ctx, client.LeaseID(<-holders))
		must.OK(l.t, err)
		begin := time.Now()
		if id := <-holders; id != 2 || time.Since(begin) > time.Second || l.version("m/2") == 0 {
			t.Errorf("waiter %d got the lock after %v", id, time.Since(begin))
		}
	})
}
