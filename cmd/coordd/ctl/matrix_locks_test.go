package ctl_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
)

func (x *cell) session() *concurrency.Session {
	s := must.Get(concurrency.NewSession(x.ctx, x.c))(x)
	x.Cleanup(s.Orphan)
	return s
}

// block is work that lasts until it is canceled.
func block(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// wantQueue checks from outside that app/lock has exactly these owner keys, in this order.
func (x *cell) wantQueue(keys ...string) {
	list := must.Get(x.outside.ListLocks(x.ctx, x.full("app/lock"), 0))(x)
	var got, want []string
	for _, entry := range slices.Concat(list.Holders, list.Waiters) {
		got = append(got, string(entry.Key))
	}
	for _, key := range keys {
		want = append(want, x.full(key))
	}
	equal(x, fmt.Sprint(got), fmt.Sprint(want))
}

func lockService(x *cell) {
	name := []byte("app/lock")
	held := must.Get(x.c.Lock(x.ctx, &lockpb.LockRequest{Name: name}))(x)
	x.wantQueue(string(held.Key))
	x.wantText(must.Get(x.c.ListLocks(x.ctx, "app/lock", 0))(x).Holders, `"`+string(held.Key))
	x.wantText(must.Get(x.c.QueryLocks(x.ctx, &coorddpb.ListLocksRequest{Name: []byte("app/"), Find: true}))(x).Found, "lock")

	next := &lockpb.LockRequest{Name: name, Lease: int64(x.grant(60))}
	x.wantError(errorOf(x.c.Lock(x.briefly(), next)), context.DeadlineExceeded)
	elapse(moment)
	x.wantQueue(string(held.Key))
	must.Get(x.c.Unlock(x.ctx, &lockpb.UnlockRequest{Key: held.Key, FencingToken: held.FencingToken}))(x)
	x.wantQueue()

	rev := x.seed("app/condition=1")
	next.ConditionKey = []byte("app/condition")
	x.wantError(errorOf(x.c.Lock(x.ctx, next)), errs.ErrLockCondition)
	next.ConditionModRevision = rev
	x.wantQueue(string(must.Get(x.c.Lock(x.ctx, next))(x).Key))
}

// lock is what all exclusive locks share.
type lock interface {
	Lock(context.Context) error
	Unlock(context.Context) error
	Key() string
	IsOwner() client.Cmp
	WhileHeld(context.Context) (context.Context, context.CancelFunc)
}

type lockKind func(s *concurrency.Session, name string) lock

func mutex(s *concurrency.Session, name string) lock { return concurrency.NewMutex(s, name) }

func writer(s *concurrency.Session, name string) lock {
	return concurrency.NewRWMutex(s, name).Writer()
}

func semaphore(s *concurrency.Session, name string) lock { return concurrency.NewSemaphore(s, name, 1) }

func election(s *concurrency.Session, name string) lock {
	return candidate{concurrency.NewElection(s, name)}
}

type candidate struct{ *concurrency.Election }

func (c candidate) Lock(ctx context.Context) error   { return c.Campaign(ctx, "me") }
func (c candidate) Unlock(ctx context.Context) error { return c.Resign(ctx) }
func (c candidate) IsOwner() client.Cmp              { return c.IsLeader() }

func (c candidate) WhileHeld(ctx context.Context) (context.Context, context.CancelFunc) {
	return c.WhileLeader(ctx)
}

func (x *cell) isTrue(condition client.Cmp) bool {
	return must.Get(x.c.Txn(x.ctx).If(condition).Commit())(x).Succeeded
}

// handOver passes a lock to a waiter, who then loses it.
func handOver(kind lockKind) func(*cell) {
	return func(x *cell) {
		first := kind(x.session(), "app/lock")
		second := kind(x.session(), "app/lock")
		must.OK(x, first.Lock(x.ctx))
		fence := first.IsOwner()
		waiter := x.spawn(second.Lock)
		x.wantQueue(first.Key(), second.Key())
		equal(x, x.isTrue(fence), true)

		must.OK(x, first.Unlock(x.ctx))
		must.OK(x, waiter.wait())
		x.wantQueue(second.Key())
		equal(x, x.isTrue(fence), false)

		held, cancel := second.WhileHeld(x.ctx)
		defer cancel()
		must.Get(x.outside.Delete(x.ctx, x.full(second.Key())))(x)
		x.wantError(block(held), concurrency.ErrLost)
	}
}

// timeOut lets one call time out in the queue, and one for a lost reply. The session must still get the lock.
func timeOut(kind lockKind) func(*cell) {
	return func(x *cell) {
		first := kind(x.session(), "app/lock")
		loss := new(replyLoss)
		x.c = x.connect(x, x.login, loss)
		second := kind(x.session(), "app/lock")
		must.OK(x, first.Lock(x.ctx))
		x.wantError(second.Lock(x.briefly()), context.DeadlineExceeded)
		x.wantQueue(first.Key())
		must.OK(x, first.Unlock(x.ctx))

		loss.next.Store(true)
		x.wantError(second.Lock(x.briefly()), context.DeadlineExceeded)
		x.wantQueue()
		must.OK(x, second.Lock(x.ctx))
		x.wantQueue(second.Key())
		must.OK(x, second.Unlock(x.ctx))
	}
}

// partialRights uses a lock with the least rights that the manual asks for.
func partialRights(kind lockKind) func(*cell) {
	return func(x *cell) {
		x.restrict("app/lock/")
		timeOut(kind)(x)
		handOver(kind)(x)
		x.wantError(kind(x.session(), "app/other").Lock(x.ctx), errs.ErrPermissionDenied)
		x.wantStored("app/other", "")
	}
}

func readersAndWriter(x *cell) {
	first := concurrency.NewRWMutex(x.session(), "app/lock")
	second := concurrency.NewRWMutex(x.session(), "app/lock")
	third := concurrency.NewRWMutex(x.session(), "app/lock")
	must.OK(x, first.RLock(x.ctx), second.TryRLock(x.ctx))
	waiter := x.spawn(third.Lock)
	equal(x, len(x.stored("app/lock/")), 3)
	must.OK(x, first.RUnlock(x.ctx), second.RUnlock(x.ctx), waiter.wait())
	x.wantError(first.TryRLock(x.ctx), concurrency.ErrLocked)
	x.wantQueue(third.Writer().Key())
}

func limitAndDelay(x *cell) {
	open := func(s *concurrency.Session) *concurrency.Semaphore {
		return concurrency.NewSemaphore(s, "app/lock", 2, concurrency.WithLockDelay(time.Second))
	}
	lost := x.session()
	second := open(x.session())
	third := open(x.session())
	must.OK(x, open(lost).Lock(x.ctx), second.TryLock(x.ctx))
	x.wantError(third.TryLock(x.ctx), concurrency.ErrLocked)
	began := time.Now()
	must.OK(x, lost.Close(), third.Lock(x.ctx))
	if waited := time.Since(began); waited < time.Second {
		x.Errorf("the lost lock was free after %v", waited)
	}
	must.OK(x, second.Unlock(x.ctx), third.Unlock(x.ctx))
	x.wantStored("app/lock/", "")
}

func observe(x *cell) {
	s := x.session()
	e := concurrency.NewElection(s, "app/lock")
	must.OK(x, e.Campaign(x.ctx, "one"))
	observer := concurrency.Observe(x.ctx, x.c, "app/lock")
	want := concurrency.Leader{Key: e.Key(), Value: "one", Token: e.FencingToken(), Lease: s.Lease()}
	equal(x, must.Get(observer.Next())(x).Leader, want)

	s.Orphan()
	s = must.Get(concurrency.NewSession(x.ctx, x.c, concurrency.WithLease(s.Lease())))(x)
	e = must.Get(concurrency.ResumeElection(x.ctx, s, "app/lock", want.Token))(x)
	must.OK(x, e.Proclaim(x.ctx, "two"))
	want.Value = "two"
	equal(x, must.Get(observer.Next())(x).Leader, want)
	equal(x, must.Get(e.Leader(x.ctx))(x), want)
	x.wantStored("app/lock/", want.Key+"=two")
}

func syncLocker(x *cell) {
	l := concurrency.NewLocker(x.session(), "app/lock")
	l.Lock()
	equal(x, len(x.stored("app/lock/")), 1)
	l.Unlock()
	x.wantStored("app/", "")
}

func lead(x *cell) {
	var token int64
	must.OK(x, concurrency.Lead(x.ctx, x.c, "app/lock", "me", func(ctx context.Context) error {
		token = concurrency.Token(ctx)
		return errorOf(x.c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut("app/a", "fenced")).Commit())
	}))
	x.wantStored("app/", "app/a=fenced")
	equal(x, x.stored("app/a")[0].CreateRevision, token+1)
}

func periodicJob(x *cell) {
	var runs atomic.Int64
	job := func(context.Context) error {
		runs.Add(1)
		return nil
	}
	equal(x, must.Get(concurrency.OncePer(x.ctx, x.c, "app/job", 2*time.Second, job))(x), true)
	equal(x, must.Get(concurrency.OncePer(x.ctx, x.c, "app/job", 2*time.Second, job))(x), false)
	x.spawn(func(ctx context.Context) error { return concurrency.Every(ctx, x.c, "app/job", 2*time.Second, job) })
	elapse(3 * time.Second)
	equal(x, runs.Load(), 2)
	equal(x, len(x.stored("app/job.last-run")), 1)
}

func stm(x *cell) {
	x.seed("app/from/a=1")
	conflict := sync.OnceFunc(func() { x.seed("app/from/b=2") })
	result := must.Get(concurrency.Transact(x.ctx, x.c, func(tx *concurrency.Tx) error {
		for _, pair := range tx.Range("app/from/", client.WithPrefix()) {
			tx.Put("app/all", tx.Get("app/all")+pair.Value)
			tx.Del(pair.Key)
		}
		conflict()
		return nil
	}))(x)
	equal(x, result.Attempts, 2)
	x.wantStored("app/", "app/all=12")
}

func shards(x *cell) {
	g := group.New[string](x.c, "app/workers", func(error) {})
	serve := func(name string) *task {
		work := func(ctx context.Context, shard int) error {
			put := client.OpPut(fmt.Sprint("app/shard/", shard), name)
			if _, err := x.c.Txn(ctx).If(concurrency.Holds(ctx)).Then(put).Commit(); err != nil {
				return err
			}
			return block(ctx)
		}
		return x.spawn(func(ctx context.Context) error { return g.Serve(ctx, name, 2, work) })
	}
	awaitShards := func(name string, want int) {
		testbed.Until(x, "the shards of "+name, func() bool { return strings.Count(pairs(x.stored("app/shard/")...), name) == want })
	}
	first := serve("first")
	awaitShards("first", 2)
	serve("second")
	awaitShards("second", 1)
	x.wantError(first.stop(), context.Canceled)
	awaitShards("second", 2)

	x.spawn(func(ctx context.Context) error { return g.Join(ctx, "idle") })
	x.wantText(must.Get(g.Instances(x.ctx))(x), "second [0 1]", "idle []")
	x.wantText(pull(x, g.Watch(x.ctx))(), "second", "idle")
	equal(x, len(x.stored("app/workers.group/claims/")), 2)
}

func barrier(x *cell) {
	b := recipe.NewBarrier(x.c, "app/a")
	must.OK(x, b.Close(x.ctx))
	equal(x, len(x.stored("app/a")), 1)
	x.wantError(b.Wait(x.briefly()), context.DeadlineExceeded)
	waiter := x.spawn(b.Wait)
	must.OK(x, b.Open(x.ctx), waiter.wait())
	x.wantStored("app/", "")
}

func doubleBarrier(x *cell) {
	first := recipe.NewDoubleBarrier(x.session(), "app/b", 2)
	second := recipe.NewDoubleBarrier(x.session(), "app/b", 2)
	x.wantError(first.Enter(x.briefly()), context.DeadlineExceeded)
	entering := x.spawn(first.Enter)
	must.OK(x, second.Enter(x.ctx), entering.wait())
	equal(x, len(x.stored("app/b/waiters/")), 2)
	leaving := x.spawn(first.Leave)
	must.OK(x, second.Leave(x.ctx), leaving.wait())
	x.wantStored("app/b/waiters/", "")
}

func queues(x *cell) {
	plain := recipe.NewQueue(x.c, "app/plain")
	ranked := recipe.NewPriorityQueue(x.c, "app/ranked")
	x.wantError(errorOf(plain.Dequeue(x.briefly())), context.DeadlineExceeded)
	must.OK(x, plain.Enqueue(x.ctx, "old"), plain.Enqueue(x.ctx, "new"))
	must.OK(x, ranked.Enqueue(x.ctx, "idle", 9), ranked.Enqueue(x.ctx, "urgent", 1))
	equal(x, must.Get(plain.Dequeue(x.ctx))(x), "old")
	equal(x, must.Get(ranked.Dequeue(x.ctx))(x), "urgent")
	equal(x, len(x.stored("app/plain/")), 1)
	equal(x, len(x.stored("app/ranked/")), 1)
}

func jobQueue(x *cell) {
	q := recipe.NewJobQueue(x.c, "app/q")
	must.OK(x, q.Add(x.ctx, "a"))
	hang := func(ctx context.Context, _ *recipe.Job) error { return block(ctx) }
	x.wantError(q.Work(x.briefly(), hang), context.DeadlineExceeded)
	finish := func(_ context.Context, job *recipe.Job) error {
		job.Then(client.OpPut("app/done/"+job.Value, fmt.Sprint(job.Runs)))
		return nil
	}
	x.spawn(func(ctx context.Context) error { return q.Work(ctx, finish) })
	must.OK(x, q.Add(x.ctx, "b"))
	testbed.Until(x, "an empty queue", func() bool { return len(x.stored("app/q/jobs/")) == 0 })
	x.wantStored("app/done/", "app/done/a=2 app/done/b=1")

	failing := recipe.NewJobQueue(x.c, "app/f")
	must.OK(x, failing.Add(x.ctx, "a"))
	fail := func(context.Context, *recipe.Job) error { return errors.New("no route") }
	x.spawn(func(ctx context.Context) error { return failing.Serve(ctx, recipe.RetryPolicy{Attempts: 2}, fail) })
	for _, flag := range []string{"--retry", "--drop"} {
		testbed.Until(x, "a job that is set aside", func() bool { return len(x.stored("app/f/aside/")) == 1 })
		x.wantListed(x.cli("locks app/"), "queue app/f length 0 paused 0 aside 1", "attempt 2 has failed: no route")
		x.cli("locks app/f " + flag + " all")
	}
	x.wantStored("app/f/aside/", "")
}
