package recipe_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// late runs a test several times in virtual time, each with a node and clients whose connections
// lose replies and deliver requests late.
func late(t *testing.T, clients int, test func(t *testing.T, random *rand.Rand, list []*client.Client, calm func())) {
	seed := testenv.SeedOr(t, 0)
	for i := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			n := testnode.Start(t)
			var conns []*testconn.Conn
			var list []*client.Client
			for j := range clients {
				conn := testconn.New(t, n.Conn(), (seed+i)*10+uint64(j), testconn.Faults{Lost: 0.15, Late: 0.15, Delay: 3 * time.Second, Broken: 0.05})
				c, err := client.NewFromConn(conn)
				must.OK(t, err)
				t.Cleanup(func() { _ = c.Close() })
				conns, list = append(conns, conn), append(list, c)
			}
			test(t, rand.New(rand.NewPCG(seed, i)), list, func() {
				for _, c := range conns {
					c.Calm()
				}
			})
		})
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed+i)
		}
	}
}

// A barrier keeps the state of the last call that succeeded, whatever arrives later.
func TestBarrierLateRequests(t *testing.T) {
	testenv.SkipLong(t)
	late(t, 1, func(t *testing.T, random *rand.Rand, list []*client.Client, calm func()) {
		b := recipe.NewBarrier(list[0], "b")
		shut := false // whether the barrier is closed
		for range 30 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			var err error
			if shut {
				err = b.Open(ctx)
			} else {
				err = b.Close(ctx)
			}
			cancel()
			must.OK(t, err)
			shut = !shut
			time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
			r, err := list[0].Get(context.Background(), "b")
			must.OK(t, err)
			if (len(r.Kvs) > 0) != shut {
				t.Fatalf("the barrier has keys %v, want closed: %v", r.Kvs, shut)
			}
		}
		if shut {
			must.OK(t, b.Open(context.Background()))
		}
		calm()
		must.OK(t, b.Wait(context.Background()))
	})
}

// Sessions enter a double barrier with time limits, so that some give up. No round begins without
// enough sessions, and those that gave up do not count.
func TestDoubleBarrierLateRequests(t *testing.T) {
	testenv.SkipLong(t)
	const parties = 2
	late(t, parties+1, func(t *testing.T, random *rand.Rand, list []*client.Client, calm func()) {
		var rounds atomic.Int32
		var wg sync.WaitGroup
		var sessions []*concurrency.Session
		for i, c := range list {
			ctx := context.Background()
			s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(5*time.Minute))
			for err != nil {
				s, err = concurrency.NewSession(ctx, c, concurrency.WithTTL(5*time.Minute))
			}
			t.Cleanup(s.Orphan)
			sessions = append(sessions, s)
			own := rand.New(rand.NewPCG(random.Uint64(), uint64(i)))
			wg.Go(func() {
				b := recipe.NewDoubleBarrier(s, "d", parties)
				for range 12 {
					time.Sleep(time.Duration(own.Int64N(int64(time.Second))))
					short, cancel := context.WithTimeout(ctx, time.Duration(own.Int64N(int64(3*time.Second))))
					err := b.Enter(short)
					cancel()
					if err == nil {
						rounds.Add(1)
						began, err := c.Get(ctx, "d/ready")
						must.OK(t, err)
						r, err := c.Get(ctx, "d/waiters/", client.WithPrefix(), client.WithRev(began.Kvs[0].CreateRevision))
						must.OK(t, err)
						if len(r.Kvs) < parties {
							t.Errorf("a round began with %v", r.Kvs)
						}
						must.OK(t, b.Leave(ctx))
					}
				}
			})
		}
		wg.Wait()
		calm()
		r, err := list[0].Get(context.Background(), "d/waiters/", client.WithPrefix())
		must.OK(t, err)
		if len(r.Kvs) > 0 {
			t.Errorf("sessions that have left still count: %v", r.Kvs)
		}
		for _, s := range sessions {
			must.OK(t, s.Err())
		}
		t.Logf("%d rounds", rounds.Load())
	})
}
