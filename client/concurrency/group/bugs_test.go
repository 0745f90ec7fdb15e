package group_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/protocol/groupkeys"
)

var errBroken = errors.New("broken")

// failIf returns a function that fails at once for some shards.
func failIf(broken func(shard int) bool) func(context.Context, int) error {
	return func(ctx context.Context, shard int) error {
		if broken(shard) {
			return errBroken
		}
		return idle(ctx, shard)
	}
}

func (w *world) running(all ...*process) (n int) {
	for _, p := range all {
		w.locked(func() { n += len(p.shards) })
	}
	return n
}

func (w *world) wantRunning(want int, all ...*process) {
	w.t.Helper()
	if got := w.running(all...); got != want {
		w.t.Fatalf("%d shards run, want %d", got, want)
	}
}

func (w *world) state() *groupkeys.State {
	return groupkeys.Of(name).Read(must.Get(w.c.Get(w.t.Context(), prefix, client.WithPrefix()))(w.t).Kvs)
}

func (w *world) lease() client.LeaseID {
	return client.LeaseID(must.Get(w.c.Grant(w.t.Context(), 3600))(w.t).ID)
}

// pretend writes the entry of an instance that does nothing.
func (w *world) pretend(entry string) client.LeaseID {
	lease := w.lease()
	w.ok(w.c.Put(w.t.Context(), groupkeys.Of(name).Entry(int64(lease)), entry, client.WithLease(lease)))
	return lease
}

func TestCrashLoopCostsOneShare(t *testing.T) {
	testenv.SkipLong(t)
	for _, x := range []struct {
		count, least int
		life         time.Duration
	}{{12, 8, time.Second}, {12, 8, 6 * time.Second}, {12, 8, ttl + 2*time.Second}, {16, 12, time.Second}} {
		virtual(t, func(t *testing.T, w *world) {
			a, b := w.serve(w.c, 12, idle), w.serve(w.c, 12, idle)
			w.settle(12, a, b)
			for begin := time.Now(); time.Since(begin) < 3*ttl; {
				conn := testconn.New(t, w.Node(0).Conn(), 1, testconn.Faults{})
				c := w.serve(w.over(conn), x.count, idle)
				for range x.life / time.Second {
					if pass(time.Second); w.running(a, b) < x.least {
						t.Fatalf("%+v: the healthy instances run %d shards", x, w.running(a, b))
					}
				}
				conn.Cut()
				c.stop()
			}
			if x.life == time.Second {
				w.wantRunning(12, a, b)
			}
			fixed := w.serve(w.c, 12, idle)
			pass(ttl + time.Second)
			w.settle(12, a, b, fixed)
			w.wantReport("may have crashed")
		})
	}
}

func TestReturningInstanceMovesTheSameShards(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 8, idle)
		for range 20 { // more runs than the instance remembers
			w.settle(8, a)
			w.ok(w.c.Delete(t.Context(), prefix+"claims/8/7"))
			pass(time.Second)
		}
		kept := map[string]bool{}
		for range 5 {
			b := w.serve(w.c, 8, idle)
			w.settle(8, a, b)
			kept[fmt.Sprint(w.instances(2)[0].Shards)] = true
			b.stop()
			w.settle(8, a)
		}
		if len(kept) != 1 {
			t.Errorf("the instance has kept the shards %v", kept)
		}
	})
}

func TestRollCallIsBounded(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		w.pretend(`{"waits":20,"record":"","answers":true}`)
		all := []*process{w.serve(w.c, 20, idle)}
		w.settle(20, all...) // nobody else counts
		for range 19 {
			all = append(all, w.serve(w.c, 20, idle))
		}
		pass(2 * ttl)
		w.settle(20, all...)
		before := w.revision()
		w.settle(20, append(all, w.serve(w.c, 20, idle))...)
		if writes := w.revision() - before; writes != 16+2 {
			t.Errorf("a roll call has taken %d writes, want 16 answers and 2 entries", writes)
		}
	})
}

func TestBrokenInstanceYieldsForAWhile(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		var repaired atomic.Bool
		a, b := w.serve(w.c, 12, idle), w.serve(w.c, 12, idle)
		c := w.serve(w.c, 12, failIf(func(int) bool { return !repaired.Load() }))
		pass(ttl)
		w.settle(12, a, b)
		w.wantReport("leaves them to others")
		w.wantNoWrites()
		repaired.Store(true)
		pass(5 * time.Minute)
		w.settle(12, a, b, c)
	})
}

// Each call on one instance runs into the timeout of a connection.
func TestShardThatFailsSlowlyMoves(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 4, idle)
		w.serve(w.c, 4, func(ctx context.Context, shard int) error {
			ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
			defer cancel()
			return errors.Join(idle(ctx, shard), errBroken)
		})
		pass(3 * time.Minute)
		w.settle(4, a)
	})
}

func TestYieldingInstanceThatRemainsRunsAll(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		var repaired atomic.Bool
		a, b := w.serve(w.c, 4, idle), w.serve(w.c, 4, failIf(func(int) bool { return !repaired.Load() }))
		pass(ttl)
		w.settle(4, a)
		repaired.Store(true)
		a.stop()
		w.settle(4, b)
	})
}

// The shard works only on the last instance that tries it.
func TestFailingShardMovesAlone(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		var tried []int
		var others atomic.Int64
		for i := range 3 {
			w.serve(w.c, 60, func(ctx context.Context, shard int) (err error) {
				if shard != 7 {
					others.Add(1)
					return idle(ctx, shard)
				}
				w.locked(func() {
					if tried = slices.Compact(append(tried, i)); len(tried) < 3 {
						err = errBroken
					}
				})
				return err
			})
		}
		pass(time.Second / 2)
		w.locked(func() { tried = nil })
		others.Store(0)
		pass(3 * ttl)
		w.locked(func() {
			if slices.Sort(tried); !slices.Equal(tried, []int{0, 1, 2}) || others.Load() != 0 {
				t.Errorf("the instances %v have tried the shard, and %d others have moved", tried, others.Load())
			}
		})
	})
}

func TestCommonOutageMovesNothing(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		end := time.Now().Add(2 * ttl)
		for range 3 {
			w.serve(w.c, 12, failIf(func(int) bool { return time.Now().Before(end) }))
			pass(time.Second)
		}
		before := fmt.Sprint(w.state().Claims)
		for _, failing := range []bool{true, false} {
			pass(35 * time.Second)
			for _, in := range w.state().Instances {
				if in.Failing != failing || in.Yields != nil {
					t.Errorf("got the entry %s, want failing: %v", in.Value, failing)
				}
			}
		}
		if after := fmt.Sprint(w.state().Claims); after != before {
			t.Errorf("the claims have changed from %s to %s", before, after)
		}
	})
}

func TestShardsStopInWaves(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 600, idle)
		w.settle(600, a)
		w.pretend(`{"shards":600,"record":""}`)
		pass(time.Second)
		w.wantRunning(500, a)
	})
}

func TestSlowFunctionsDoNotDelayWaves(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 600, func(ctx context.Context, shard int) error {
			defer pass(5 * time.Second)
			return idle(ctx, shard)
		})
		w.settle(600, a)
		b := w.serve(w.c, 600, idle)
		pass(5 * time.Second)
		w.settle(600, a, b)
	})
}

func TestForeignKeyIsReported(t *testing.T) {
	for key, running := range map[string]int{"claims/4/1": 3, "claims/9/1": 0, "claims/note": 0} {
		virtual(t, func(t *testing.T, w *world) {
			w.ok(w.c.Put(t.Context(), prefix+key, "", client.WithLease(w.lease())))
			w.ok(w.c.Put(t.Context(), prefix+"claims/4/harmless", "", client.WithLease(w.lease())))
			a := w.serve(w.c, 4, idle)
			pass(ttl)
			w.settle(running, a)
			w.wantReport(prefix + key)
			w.ok(w.c.Delete(t.Context(), prefix+key))
			pass(ttl)
			w.settle(4, a)
			w.locked(func() {
				if len(w.reports) != 1 {
					t.Errorf("got the reports %q, want one", w.reports)
				}
			})
		})
	}
}

// The instance misses more revisions than its view can lag. Among them is the loss of a claim.
func TestViewThatLagsIsBuiltAnew(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		conn := testconn.New(t, w.Node(0).Conn(), 1, testconn.Faults{})
		a := w.serve(w.over(conn), 4, idle, concurrency.WithTTL(time.Hour))
		w.settle(4, a)
		conn.Cut()
		w.ok(w.c.Delete(t.Context(), prefix+"claims/4/0"))
		blocker := client.WithLease(w.lease()) // so that the shard stays free
		for range 200 {
			w.ok(w.c.Put(t.Context(), prefix+"claims/note", "", blocker))
		}
		pass(time.Second)
		conn.Calm()
		pass(ttl)
		w.wantRunning(3, a)
	})
}
