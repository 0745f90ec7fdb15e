package recipe_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// A call of Dequeue that gives up, with or without its turn, does not block the others of its client.
func TestDequeueGivesUpItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := start(t)
		q, results := recipe.NewQueue(c, "q"), make(chan error, 3)
		for _, patience := range []time.Duration{2 * time.Second, time.Second, time.Minute} {
			go func() {
				ctx, cancel := context.WithTimeout(ctx, patience)
				defer cancel()
				_, err := q.Dequeue(ctx)
				results <- err
			}()
			time.Sleep(moment)
		}
		time.Sleep(time.Second)
		if len(results) != 1 {
			t.Errorf("%d calls have returned after a second, want 1", len(results))
		}
		wantIs(t, "the second call", <-results, context.DeadlineExceeded)
		wantIs(t, "the first call", <-results, context.DeadlineExceeded)
		must.OK(t, q.Enqueue(ctx, "v"))
		must.OK(t, <-results)
	})
}

// Consumers lose replies and give up. No value is taken twice, none is lost without notice, and each consumer gets its
// values in order.
func TestQueuesLateRequests(t *testing.T) {
	testenv.SkipLong(t)
	late(t, 4, func(t *testing.T, random *rand.Rand, list []*client.Client, calm func()) {
		ranked := random.IntN(2) == 0
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var mu sync.Mutex
		taken, doubtful := map[string]int{}, map[string]bool{}
		for i := range 9 {
			dequeue := recipe.NewQueue(list[1+i%3], "q").Dequeue
			if ranked {
				dequeue = recipe.NewPriorityQueue(list[1+i%3], "q").Dequeue
			}
			patience := time.Duration(1+random.IntN(3000)) * time.Millisecond
			wg.Go(func() {
				for last := ""; ctx.Err() == nil; {
					short, cancel := context.WithTimeout(ctx, patience)
					v, err := dequeue(short)
					cancel()
					mu.Lock()
					if err == nil {
						if taken[v]++; v < last && !doubtful[v] && !doubtful[last] {
							t.Errorf("got %s after %s", v, last)
						}
						last = v
					}
					doubtful[v] = doubtful[v] || errors.Is(err, client.ErrUnknownOutcome)
					mu.Unlock()
				}
			})
		}
		const values = 40
		for i := range values {
			v := fmt.Sprintf("%02d", i)
			enqueue := func() error { return recipe.NewQueue(list[0], "q").Enqueue(ctx, v) }
			if ranked {
				enqueue = func() error { return recipe.NewPriorityQueue(list[0], "q").Enqueue(ctx, v, 1) }
			}
			if enqueue() != nil {
				mu.Lock()
				doubtful[v] = true
				mu.Unlock()
			}
			time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
		}
		calm()
		time.Sleep(10 * time.Second)
		stop()
		wg.Wait()
		for i := range values {
			if v := fmt.Sprintf("%02d", i); taken[v] > 1 || taken[v] == 0 && !doubtful[v] {
				t.Errorf("value %s was taken %d times", v, taken[v])
			}
		}
		empty(t, list[0], "q")
	})
}

// If more sessions than the count enter before the round begins, the first ones are admitted.
func TestDoubleBarrierSurplus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := testnode.Start(t), testnode.Context(t)
		const count, surplus = 105, 3 // more than the conditions of one transaction
		all := make(chan struct{})
		c := must.Get(client.NewFromConn(hooked{n.Conn(), func(r *rpcpb.TxnRequest, send func() error) error {
			if len(r.Compare) > 0 && string(r.Compare[0].Key) == "d/ready" {
				<-all
			}
			return send()
		}}, client.WithoutBatches()))(t)
		defer c.Close()
		results := make([]error, count+surplus)
		var wg sync.WaitGroup
		for i := range results {
			b := recipe.NewDoubleBarrier(session(t, ctx, c), "d", count)
			wg.Go(func() { results[i] = b.Enter(ctx) })
			time.Sleep(time.Millisecond)
		}
		close(all)
		wg.Wait()
		for i, err := range results {
			if (err == nil) != (i < count) || err != nil && !errors.Is(err, recipe.ErrFull) {
				t.Errorf("session %d: %v", i, err)
			}
		}
	})
}

// The last sessions of a round end without Leave. That is noticed by those that have left, and by those that wait for
// the next round.
func TestDoubleBarrierEndsWithoutLeave(t *testing.T) {
	for _, leaves := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, c := start(t)
			first, second, third := session(t, ctx, c), session(t, ctx, c), session(t, ctx, c)
			b, done := recipe.NewDoubleBarrier(first, "d", 3), make(chan error, 2)
			go func() { done <- recipe.NewDoubleBarrier(second, "d", 3).Enter(ctx) }()
			go func() { done <- recipe.NewDoubleBarrier(third, "d", 3).Enter(ctx) }()
			must.OK(t, errors.Join(b.Enter(ctx), <-done, <-done))
			if leaves {
				go func() { done <- b.Leave(ctx) }()
			} else {
				must.OK(t, first.Close())
				next := recipe.NewDoubleBarrier(session(t, ctx, c), "d", 1)
				go func() { done <- next.Enter(ctx) }()
			}
			must.OK(t, third.Close())
			time.Sleep(5 * time.Second)
			if len(done) > 0 {
				t.Fatalf("the round has ended with a session inside: %v", <-done)
			}
			must.OK(t, second.Close())
			begin := time.Now()
			must.OK(t, <-done)
			if d := time.Since(begin); d > time.Second+moment {
				t.Errorf("the end of the round took %v", d)
			}
		})
	}
}

// A compaction after the start of a round does not remove a session from it, and admits no surplus session.
func TestDoubleBarrierAfterCompaction(t *testing.T) {
	ctx, c := start(t)
	inside, surplus := session(t, ctx, c), session(t, ctx, c)
	// These are the keys of two calls of Enter that have not seen the start of the round yet.
	for _, s := range []*concurrency.Session{inside, surplus} {
		must.Get(c.Put(ctx, fmt.Sprintf("d/waiters/%x", int64(s.Lease())), "", client.WithLease(s.Lease())))(t)
	}
	must.Get(c.Put(ctx, "d/ready", ""))(t)
	must.Get(c.Compact(ctx, must.Get(c.Put(ctx, "other", ""))(t).Header.Revision))(t)
	b := recipe.NewDoubleBarrier(inside, "d", 1)
	must.OK(t, b.Enter(ctx))
	wantIs(t, "the surplus session", recipe.NewDoubleBarrier(surplus, "d", 1).Enter(ctx), recipe.ErrFull)
	must.OK(t, b.Enter(ctx))
	must.OK(t, b.Leave(ctx))
}
