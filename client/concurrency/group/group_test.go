package group_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testconn"
)

func (w *world) wantEnd(p *process, want error) {
	w.t.Helper()
	if testbed.Await(w.t, p.done); !errors.Is(p.err, want) {
		w.t.Errorf("Serve has returned %v, want %v", p.err, want)
	}
}

func TestChangesByHandAreRepaired(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		ctx, a, b := t.Context(), w.serve(w.c, 4, idle), w.serve(w.c, 4, idle)
		w.settle(4, a, b)
		entry, claim := fmt.Sprintf("%sinstances/lease-%x", prefix, int64(w.instances(2)[0].Lease)), prefix+"claims/4/0"
		for i, x := range []struct {
			op    client.Op
			moved int
		}{
			{client.OpDelete(entry), 0},
			{client.OpPut(entry, "junk"), 0},
			{client.OpPut(entry, "null", client.WithIgnoreLease()), 0},
			{client.OpPut(prefix+"claims/9/1", "junk"), 0},
			{client.OpDelete(claim), 1},
			{client.OpPut(claim, "junk"), 1},
			{client.OpPut(claim, "junk", client.WithIgnoreLease()), 1},
		} {
			w.ok(w.c.Txn(ctx).Then(x.op).Commit())
			if moved := w.settle(4, a, b); moved != x.moved {
				t.Errorf("change %d has moved %d shards, want %d", i, moved, x.moved)
			}
			w.instances(2)
		}
		w.ok(w.c.Delete(ctx, prefix, client.WithPrefix()))
		w.settle(4, a, b)
		w.Expire(entry)
		w.settle(4, a, b)
		w.instances(2)
		w.wantReport("session has expired")
	})
}

func TestRolloutChangesTheCount(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a, b := w.serve(w.c, 16, idle), w.serve(w.c, 16, idle)
		w.settle(16, a, b)
		c, d := w.serve(w.c, 160, idle), w.serve(w.c, 160, idle)
		if moved := w.settle(16, a, b); moved != 0 {
			t.Errorf("a tie has started %d shards", moved)
		}
		w.wantReport("the group has 16 shards")
		a.stop()
		w.settle(160, c, d)
		must.OK(t, w.uneven(0, b))
		w.wantNoWrites()
	})
}

func TestFunctionThatReturnsRunsAgain(t *testing.T) {
	for result, want := range map[error]int{nil: 100, errors.New("broken"): 8} {
		virtual(t, func(t *testing.T, w *world) {
			w.serve(w.c, 1, func(context.Context, int) error { return result })
			pass(99500 * time.Millisecond)
			if calls := w.moved(); calls != want {
				t.Errorf("%d calls with the result %v, want %d", calls, result, want)
			}
			if w.wantNoWrites(); result != nil {
				w.wantReport("shard 0 runs again in 30s: broken")
			}
		})
	}
}

func TestStuckFunctionKeepsOnlyItsShard(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		stuck, release := context.WithCancel(t.Context())
		a := w.serve(w.c, 4, func(ctx context.Context, shard int) error {
			if shard == 3 {
				ctx = stuck
			}
			return idle(ctx, shard)
		})
		w.settle(4, a)
		b := w.serve(w.c, 4, idle)
		a.stop()
		pass(3 * ttl)
		must.OK(t, w.uneven(3, b))
		w.wantReport("shard 3 still runs")
		release()
		w.settle(4, b)
		w.wantEnd(a, context.Canceled)
	})
}

func TestCloseOfANodeHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		leader := w.Leader()
		a, b := w.serve(w.Node(leader).Client(), 16, idle), w.serve(w.Node((leader+1)%3).Client(), 16, idle)
		w.settle(16, a, b)
		w.Stop(leader)
		w.settle(16, b)
		w.wantEnd(a, client.ErrClosed)
	})
}

func TestRestartAfterACrash(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		conn := testconn.New(t, w.Node(0).Conn(), 1, testconn.Faults{})
		a := w.serve(w.over(conn), 4, idle)
		w.settle(4, a)
		conn.Cut()
		a.stop()
		w.wantEnd(a, context.Canceled)
		b := w.serve(w.c, 4, idle, concurrency.WithLease(w.instances(1)[0].Lease))
		w.settle(0, b)
		w.instances(2)
		pass(ttl)
		w.settle(4, b)
		w.instances(1)
	})
}

func TestTenantWithLowLimits(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		ctx, users := t.Context(), w.c.Users()
		w.ok(users.AddRole(ctx, "app"))
		w.ok(users.Grant(ctx, "app", client.PermitReadWrite, "ns/"+prefix, client.WithPrefix()))
		for _, user := range []string{"root", "app"} {
			w.ok(users.Add(ctx, user, "pw"))
			w.ok(users.GrantRole(ctx, user, user))
		}
		w.ok(users.Enable(ctx))
		login := client.WithCredentials("app", "pw")
		w.wantEnd(w.serve(w.Client(login), 100, idle), errs.ErrPermissionDenied)
		c := w.Client(login, namespace.Option("ns/"))
		a := w.serve(c, 100, idle)
		w.settle(100, a)
		w.settle(100, a, w.serve(c, 100, idle))
		w.ok(users.RevokeRole(ctx, "app", "app"))
		w.wantEnd(a, errs.ErrPermissionDenied)
	}, func(cfg *embed.Config) { cfg.MaxTxnOps, cfg.MaxClientCalls = 4, 10 })
}

func TestFullQuotaStopsNoShard(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 4, idle)
		w.settle(4, a)
		pass(ttl) // until the format level has quotas
		w.ok(w.c.SetQuota(t.Context(), prefix, client.QuotaLimits{Bytes: 1}))
		b := w.serve(w.c, 4, idle)
		w.settle(4, a)
		w.wantReport("quota")
		w.ok(w.c.DeleteQuota(t.Context(), prefix))
		pass(ttl)
		w.settle(4, a, b)
	})
}

func TestWatchSurvivesCompactionAndBadRecords(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		ctx, conn := testbed.Context(t), testconn.New(t, w.Node(0).Conn(), 1, testconn.Faults{})
		a := w.serve(w.c, 2, idle)
		w.settle(2, a)
		next, stop := iter.Pull2(w.group(w.over(conn)).Watch(ctx))
		defer stop()
		want := func() {
			t.Helper()
			now, _ := w.group(w.c).Instances(ctx) // with a bad record, the list has the others
			if got, err, _ := next(); err != nil || fmt.Sprint(got) != fmt.Sprintf("[{%v same [0 1] 2}]", now[0].Lease) {
				t.Fatalf("got %v, %v, want %v", got, err, now)
			}
		}
		want()
		conn.Cut()
		a.stop()
		joined := make(chan error)
		go func() { joined <- group.New[int](w.c, name, nil).Join(t.Context(), 7) }()
		t.Cleanup(func() { <-joined })
		b := w.serve(w.c, 2, idle)
		w.settle(2, b)
		w.ok(w.c.Compact(ctx, w.revision()))
		conn.Calm()
		if _, err, _ := next(); !errors.As(err, new(*typed.DecodeError)) {
			t.Fatalf("got %v, want a DecodeError", err)
		}
		want()
		b.stop()
		w.settle(2, w.serve(w.c, 2, idle))
		want()
	})
}

func TestInvalidArguments(t *testing.T) {
	ctx, g := t.Context(), group.New[any](nil, name, nil)
	for i, err := range []error{
		g.Serve(ctx, "", 0, idle), g.Serve(ctx, "", 10_001, idle), g.Serve(ctx, "", 1, nil), g.Join(ctx, idle),
	} {
		if err == nil {
			t.Errorf("call %d has succeeded", i)
		}
	}
}

func TestTieKeepsTheRunningCount(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		a := w.serve(w.c, 16, idle)
		w.settle(16, a)
		w.serve(w.c, 4, idle)
		w.settle(16, a)
		b := w.serve(w.c, 16, idle)
		w.settle(16, a, b)
		a.stop()
		w.settle(16, b)
	})
}

// A cluster that restarts renews all leases, also those that their instances have given up.
func TestOutageLeavesNoOldSession(t *testing.T) {
	virtual(t, func(t *testing.T, w *world) {
		conn := testconn.New(t, w.Node(0).Conn(), 1, testconn.Faults{})
		a := w.serve(w.over(conn), 4, idle)
		w.settle(4, a)
		old := w.instances(1)[0].Lease
		conn.Cut()
		for i := range 10 {
			if i == 6 {
				conn.Calm()
			}
			_, _ = w.c.KeepAliveOnce(t.Context(), old) // fails once it is revoked
			pass(ttl / 2)
		}
		w.settle(4, a)
		w.instances(1)
	})
}
