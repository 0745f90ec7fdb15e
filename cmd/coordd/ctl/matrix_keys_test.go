package ctl_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
)

// get reads on the path.
func (x *cell) get(key string, opts ...client.GetOption) string {
	return pairs(must.Get(x.c.Get(x.ctx, key, opts...))(x).Kvs...)
}

func keys(x *cell) {
	old := x.seed("app/a=1 app/b=2 app/c=3")
	equal(x, x.get("app/", client.WithPrefix()), "app/a=1 app/b=2 app/c=3")
	equal(x, x.get("app/a", client.WithSerializable()), "app/a=1")
	put := must.Get(x.c.Put(x.ctx, "app/a", "4", client.WithPrevKV()))(x)
	equal(x, pairs(put.PrevKv), "app/a=1")
	equal(x, x.get("app/a", client.WithSerializable()), "app/a=4")
	equal(x, x.get("app/a", client.WithRev(old)), "app/a=1")
	equal(x, x.get("app/a", client.WithRange("app/c"), client.WithKeysOnly()), "app/a= app/b=")
	equal(x, x.get("app/", client.WithPrefix(), client.WithSort(client.SortByCreateRevision, client.SortDescend), client.WithLimit(1)), "app/c=3")
	x.wantStored("app/", "app/a=4 app/b=2 app/c=3")

	deleted := must.Get(x.c.Delete(x.ctx, "app/", client.WithPrefix(), client.WithPrevKV()))(x)
	equal(x, pairs(deleted.PrevKvs...), "app/a=4 app/b=2 app/c=3")
	x.wantStored("app/", "")
}

// A range without an end stops at the end of the namespace.
func openRanges(x *cell) {
	x.seed("app/a=1")
	want := "app/a=1 app0=neighbor"
	equal(x, x.get("app/", client.WithFromKey()), want)
	equal(x, strings.HasSuffix(x.get("", client.WithPrefix()), "app=neighbor "+want), true)
	equal(x, must.Get(x.c.Delete(x.ctx, "b", client.WithFromKey()))(x).Deleted, 0)
}

// A busy client collects its calls in batches, where the path has them.
func concurrentPuts(x *cell) {
	results := make([]error, 40)
	var want []string
	var wg sync.WaitGroup
	for i := range results {
		key := fmt.Sprintf("app/%02d", i)
		want = append(want, key+"=2")
		wg.Go(func() {
			results[i] = errors.Join(errorOf(x.c.Put(x.ctx, key, "1")), errorOf(x.c.Put(x.ctx, key, "2")))
		})
	}
	wg.Wait()
	must.OK(x, results...)
	x.wantStored("app/", strings.Join(want, " "))
}

func putTimesOut(x *cell) {
	loss := new(replyLoss)
	c := x.connect(x, x.login, loss)
	loss.next.Store(true)
	x.wantError(errorOf(c.Put(x.briefly(), "app/a", "1")), client.ErrUnknownOutcome)
	must.Get(c.Put(x.ctx, "app/a", "2"))(x)
	x.wantStored("app/", "app/a=2")
	equal(x, x.stored("app/a")[0].Version, 2)
}

func keysWithPartialRights(x *cell) {
	x.seed("app/a=1")
	x.get("app/a", client.WithSerializable()) // a proxy may cache this
	x.restrict("app/my/")
	rev := must.Get(x.c.Put(x.ctx, "app/my/a", "2"))(x).Header.Revision
	equal(x, x.get("app/my/", client.WithPrefix()), "app/my/a=2")
	equal(x, pairs(x.nextEvent(x.c.Watch(x.ctx, "app/my/a", client.WithRev(rev))).Kv), "app/my/a=2")

	denied := errs.ErrPermissionDenied
	x.wantError(errorOf(x.c.Get(x.ctx, "app/a", client.WithSerializable())), denied)
	x.wantError(errorOf(x.c.Put(x.ctx, "app/a", "3")), denied)
	x.wantError(errorOf(x.c.Delete(x.ctx, "app/", client.WithPrefix())), denied)
	x.wantError(errorOf(x.c.Scan(x.ctx, "app/", client.WithPrefix())), denied)
	x.wantError(errorOf(x.c.Watch(x.ctx, "app/", client.WithPrefix()).Next(x.ctx)), denied)
	x.wantError(errorOf(x.c.Txn(x.ctx).If(client.KeyExists("app/a")).Then(client.OpDelete("app/my/a")).Commit()), denied)
	x.wantStored("app/", "app/a=1 app/my/a=2")
}

func keysAtFullQuota(x *cell) {
	x.seed("app/full/a=1")
	x.fillQuota("app/full/")
	x.wantError(errorOf(x.c.Put(x.ctx, "app/full/b", "2")), errs.ErrPrefixQuota)
	x.wantError(concurrency.NewSemaphore(x.session(), "app/full/lock", 2).Lock(x.ctx), errs.ErrPrefixQuota)
	must.Get(x.c.Put(x.ctx, "app/b", "2"))(x)
	must.Get(x.c.Delete(x.ctx, "app/full/a"))(x)
	x.wantStored("app/", "app/b=2")
}

func txn(x *cell) {
	x.seed("app/a=1 app/b=2")
	nested := client.OpTxn([]client.Cmp{client.KeyExists("app/b")}, []client.Op{client.OpDelete("app/b", client.WithPrevKV())}, nil)
	swap := func() *rpcpb.TxnResponse {
		return must.Get(x.c.Txn(x.ctx).
			If(client.Value("app/a").Equal("1"), client.Version("app/", client.WithPrefix()).Equal(1)).
			Then(client.OpPut("app/a", "3"), nested).
			Else(client.OpGet("app/", client.WithPrefix())).
			Commit())(x)
	}
	first := swap()
	equal(x, first.Succeeded, true)
	x.wantStored("app/", "app/a=3")
	equal(x, pairs(first.Responses[1].GetResponseTxn().Responses[0].GetResponseDeleteRange().PrevKvs...), "app/b=2")
	equal(x, pairs(swap().Responses[0].GetResponseRange().GetKvs()...), "app/a=3")
}

func scan(x *cell) {
	rev := x.seed("app/a=1 app/b=2")
	s := must.Get(x.c.Scan(x.ctx, "app/", client.WithPrefix()))(x)
	x.seed("app/c=later")
	var all []*kvpb.KeyValue
	for kv, err := range s.All() {
		must.OK(x, err)
		all = append(all, kv)
	}
	equal(x, pairs(all...), "app/a=1 app/b=2")
	equal(x, s.Revision(), rev)
}

func times(x *cell) {
	written := time.Now()
	rev := x.seed("app/a=1")
	elapse(2 * time.Second)
	x.seed("app/a=2")
	equal(x, must.Get(x.c.RevisionAt(x.ctx, written.Add(1500*time.Millisecond)))(x), rev)
	if got := must.Get(x.c.Times(x.ctx, rev))(x)[0].Time; written.Sub(got).Abs() > time.Second {
		x.Errorf("the write of %v has the time %v", written, got)
	}
}

func compact(x *cell) {
	rev := x.seed("app/a=1 app/a=2")
	elapse(moment) // the watch of the neighbors needs these revisions
	must.Get(x.c.Compact(x.ctx, rev, client.WithPhysical()))(x)
	x.wantError(errorOf(x.c.Get(x.ctx, "app/a", client.WithRev(rev-1))), errs.ErrCompacted)
	x.wantError(errorOf(x.c.Watch(x.ctx, "app/a", client.WithRev(rev-1)).Next(x.ctx)), errs.ErrCompacted)
	x.wantStored("app/", "app/a=2")
}

// nextEvent returns the only event of the next response.
func (x *cell) nextEvent(w *client.Watcher) *kvpb.Event {
	events := must.Get(w.Next(x.ctx))(x).Events
	equal(x, len(events), 1)
	return events[0]
}

func watch(x *cell) {
	w := x.c.Watch(x.ctx, "app/", client.WithPrefix(), client.WithPrevKV(), client.WithRev(x.seed("app/a=1")))
	equal(x, pairs(x.nextEvent(w).Kv), "app/a=1")
	x.wantError(errorOf(w.Next(x.briefly())), context.DeadlineExceeded)
	must.Get(x.c.Delete(x.ctx, "app/a"))(x)
	e := x.nextEvent(w)
	equal(x, e.Type, kvpb.Event_DELETE)
	equal(x, pairs(e.Kv, e.PrevKv), "app/a= app/a=1")

	w.RequestProgress()
	progress := must.Get(w.Next(x.ctx))(x)
	equal(x, progress.IsProgress(), true)
	equal(x, progress.Revision, x.revision())
}

func watchInOutage(x *cell) {
	w := x.c.Watch(x.ctx, "app/a", client.WithRev(x.seed("app/a=1")))
	x.nextEvent(w)
	x.duringOutage(func() {
		x.seed("app/a=2")
		elapse(2 * time.Second)
		equal(x, x.c.Outage() == nil, x.embedded)
	})
	equal(x, pairs(x.nextEvent(w).Kv), "app/a=2")
	must.OK(x, x.c.Outage())
}

func quietWatch(x *cell) {
	quiet := x.c.Watch(x.ctx, "app/quiet", client.WithRev(x.seed("app/quiet=1")))
	x.nextEvent(quiet)
	old := x.seed("app/busy=1 app/busy=2 app/busy=3")
	busy := x.c.Watch(x.ctx, "app/busy", client.WithRev(old))
	for range 20 {
		x.nextEvent(busy)
		elapse(4 * time.Second)
		x.seed("app/busy=again")
	}
	if got := quiet.Revision(); got < old {
		x.Errorf("the quiet watch is at revision %d, want at least %d", got, old)
	}
	x.duringOutage(func() {
		must.Get(x.outside.Compact(x.ctx, old))(x)
		x.seed("app/quiet=2")
	})
	equal(x, pairs(x.nextEvent(quiet).Kv), "app/quiet=2")
}

// grant creates a lease on the path.
func (x *cell) grant(ttl int64) client.LeaseID {
	return client.LeaseID(must.Get(x.c.Grant(x.ctx, ttl))(x).ID)
}

func lease(x *cell) {
	id := x.grant(60)
	must.Get(x.c.Put(x.ctx, "app/a", "1", client.WithLease(id)))(x)
	x.wantStored("app/", "app/a=1")
	equal(x, must.Get(x.c.KeepAliveOnce(x.ctx, id))(x).TTL, 60)
	attached := must.Get(x.c.TimeToLive(x.ctx, id, client.WithAttachedKeys()))(x).Keys
	equal(x, fmt.Sprintf("%s", attached), "[app/a]")
	listed := must.Get(x.c.Leases(x.ctx))(x).Leases
	equal(x, len(listed), 1)
	equal(x, listed[0].ID, int64(id))
	equal(x, must.Get(x.c.LeasesWithOwners(x.ctx))(x).Leases[0].Owner, x.login)

	must.Get(x.c.Revoke(x.ctx, id))(x)
	x.wantStored("app/", "")
	x.wantError(errorOf(x.c.KeepAliveOnce(x.ctx, id)), errs.ErrLeaseNotFound)
}

func expiry(x *cell) {
	keeper := x.c.KeepAlive(x.ctx, x.grant(2))
	must.Get(x.c.Put(x.ctx, "app/kept", "1", client.WithLease(keeper.ID())))(x)
	must.Get(x.c.Put(x.ctx, "app/left", "2", client.WithLease(x.grant(2))))(x)
	must.Get(x.c.Put(x.ctx, "app/ttl", "3", client.WithTTL(2*time.Second)))(x)
	x.wantStored("app/", "app/kept=1 app/left=2 app/ttl=3")
	elapse(4 * time.Second)
	x.wantStored("app/", "app/kept=1")
	must.Get(x.outside.Revoke(x.ctx, keeper.ID()))(x)
	<-keeper.Done()
	x.wantError(keeper.Err(), errs.ErrLeaseNotFound)
}
