package concurrency_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// Lead calls its function again after a loss, and returns its result after it has returned.
func TestLead(t *testing.T) {
	n := testnode.Start(t)
	c := n.Client()
	ctx := testnode.Context(t)
	done := errors.New("done")
	calls, token := 0, int64(0)
	err := concurrency.Lead(ctx, c, "e", "me", func(led context.Context) error {
		l, err := concurrency.NewElection(session(t, c), "e").Leader(ctx)
		if err != nil || l.Value != "me" || l.Token != concurrency.Token(led) || l.Token <= token {
			t.Errorf("the leader is %+v %v, with token %d", l, err, concurrency.Token(led))
		}
		token = l.Token
		holds := func() bool {
			r, err := c.Txn(ctx).If(concurrency.Holds(led)).Commit()
			must.OK(t, err)
			return r.Succeeded
		}
		if !holds() {
			t.Error("the leader does not lead")
		}
		if calls++; calls == 3 {
			return done
		}
		_, err = c.Delete(ctx, l.Key)
		must.OK(t, err)
		<-led.Done()
		if holds() {
			t.Error("the leadership is lost, and the condition is true")
		}
		return errs.ErrStopped // has no effect
	})
	if calls != 3 {
		t.Errorf("%d calls", calls)
	}
	wantIs(t, "result", err, done)
	count(t, c, "e/", 0)
	if concurrency.Token(ctx) != 0 {
		t.Error("a token outside of Lead")
	}
	if r, err := c.Txn(ctx).If(concurrency.Holds(ctx)).Commit(); err != nil || r.Succeeded {
		t.Errorf("outside of Lead, the condition is true, or %v", err)
	}
}

// WithLock calls its function once, and reports each way of losing the lock, whatever the function returns.
func TestWithLockAfterLoss(t *testing.T) {
	own := errors.New("own error")
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t)
		for _, cut := range []bool{false, true} {
			for _, result := range []error{nil, context.Canceled, own} {
				conn := testconn.New(t, n.Conn(), 0, testconn.Faults{})
				calls := 0
				err := concurrency.WithLock(testnode.Context(t), fresh(t, conn), "m", func(held context.Context) error {
					if calls++; calls > 1 {
						return nil
					}
					if cut {
						conn.Cut()
					} else {
						must.Get(n.Client().Delete(t.Context(), "m/", client.WithPrefix()))(t)
					}
					<-held.Done()
					return result
				}, concurrency.WithTTL(2*time.Second))
				if calls != 1 || !errors.Is(err, concurrency.ErrLost) || errors.Is(err, context.Canceled) ||
					errors.Is(err, own) != (result == own) {
					t.Errorf("cut off: %v, result %v: got %d calls and the error %v", cut, result, calls, err)
				}
			}
		}
	})
}

// Lead returns soon after the end of its context, even if no server answers any more.
func TestLeadEndsWithoutServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := testconn.New(t, testnode.Start(t).Conn(), 1, testconn.Faults{})
		c, err := client.NewFromConn(conn)
		must.OK(t, err)
		defer c.Close()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var cut time.Time
		err = concurrency.Lead(ctx, c, "e", "", func(led context.Context) error {
			conn.Cut()
			cancel()
			cut = time.Now()
			return nil
		})
		if d := time.Since(cut); err != nil || d > 2*time.Second {
			t.Errorf("Lead returned %v after %v", err, d)
		}
	})
}

// Lead returns errors that stay, and the cause of its context.
func TestLeadFails(t *testing.T) {
	f, c := over(t, testnode.Start(t))
	ctx, cancel := context.WithCancelCause(testnode.Context(t))
	never := func(context.Context) error { t.Error("called"); return nil }
	f.refuse.Store(true)
	wantIs(t, "refused", concurrency.Lead(ctx, c, "e", "", never), errs.ErrPermissionDenied)
	f.refuse.Store(false)
	must.OK(t, concurrency.NewMutex(session(t, c), "e").Lock(ctx))
	failed := make(chan error)
	go func() { failed <- concurrency.WithLock(ctx, c, "e", never) }()
	count(t, c, "e/", 2)
	cancel(errs.ErrStopped)
	wantIs(t, "end of the context", <-failed, errs.ErrStopped)
	must.OK(t, c.Close())
	wantIs(t, "closed client", concurrency.Lead(testnode.Context(t), c, "e", "", never), client.ErrClosed)
}

// When the leader is cut off, it stops, and then another one leads within the documented time.
func TestTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t)
		conn := testconn.New(t, n.Conn(), 0, testconn.Faults{})
		c := fresh(t, conn)
		ctx, end := context.WithCancel(context.Background())
		defer end()
		leads, stopped, lead := make(chan struct{}), make(chan time.Time, 1), make(chan error, 1)
		go func() {
			lead <- concurrency.Lead(ctx, c, "e", "a", func(ctx context.Context) error {
				close(leads)
				<-ctx.Done()
				stopped <- time.Now()
				return nil
			})
		}()
		<-leads
		time.Sleep(time.Minute)
		conn.Cut()
		cut := time.Now()
		must.OK(t, concurrency.Lead(ctx, n.Client(), "e", "b", func(context.Context) error {
			if took := time.Since(cut); took < 6*time.Second || took > 11*time.Second {
				t.Errorf("another one leads after %v", took)
			}
			if len(stopped) == 0 {
				t.Error("the first leader works on")
			}
			return nil
		}))
		end()
		wantIs(t, "lead", <-lead, context.Canceled)
	})
}

// Processes work under a lock through connections that fail for longer than a lease lives. No two
// work at the same time, and all get their turn.
func TestWithLockFaults(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	for i := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			n := testnode.Start(t)
			var working, calls atomic.Int32
			var wg sync.WaitGroup
			for j := range uint64(3) {
				conn := testconn.New(t, n.Conn(), (seed+i)*10+j, testconn.Faults{Lost: 0.1, Late: 0.1, Down: 0.05, Delay: 20 * time.Second, Broken: 0.1})
				c := fresh(t, conn)
				random := rand.New(rand.NewPCG(seed+i, j))
				wg.Go(func() {
					for range 5 {
						err := concurrency.WithLock(context.Background(), c, "m", func(ctx context.Context) error {
							if working.Add(1) > 1 {
								t.Error("two work at the same time")
							}
							defer working.Add(-1)
							calls.Add(1)
							select {
							case <-time.After(time.Duration(random.Int64N(int64(10 * time.Second)))):
							case <-ctx.Done():
							}
							return nil
						})
						if err != nil && !errors.Is(err, concurrency.ErrLost) {
							t.Errorf("with lock: %v", err)
						}
					}
				})
			}
			wg.Wait()
			if calls.Load() != 15 {
				t.Errorf("%d calls of 15", calls.Load())
			}
		})
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed+i)
		}
	}
}
