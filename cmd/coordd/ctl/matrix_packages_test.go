package ctl_test

import (
	"context"
	"fmt"
	"iter"
	"net"
	"strings"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/client/discovery"
	"github.com/coordd/coordd/client/leasing"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/client/ordering"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
)

// pull returns a function that returns the next value of a sequence.
func pull[T any](x *cell, all iter.Seq2[T, error]) func() T {
	next, stop := iter.Pull2(all)
	x.Cleanup(stop)
	return func() T {
		value, err, ok := next()
		must.OK(x, err)
		equal(x, ok, true)
		return value
	}
}

func cached(x *cell) {
	x.seed("app/from/a=1")
	k := cache.New(x.c, "app/from/")
	defer k.Close()
	must.OK(x, k.WaitReady(x.ctx))
	w := must.Get(k.Watch(0, "app/from/", client.WithPrefix()))(x)
	x.seed("app/from/b=2 app/unrelated=3")
	equal(x, pairs(must.Get(k.Get(x.ctx, "app/from/", client.WithPrefix()))(x).Pairs...), "app/from/a=1 app/from/b=2")
	equal(x, pairs(must.Get(k.Present(x.ctx, "app/from/a"))(x).Pairs...), "app/from/a=1")
	x.wantText(must.Get(w.Next(x.ctx))(x).Events, `"app/from/b"`)
}

func increment(n *int) error {
	*n++
	return nil
}

func typedValue(x *cell) {
	v := typed.NewValue(x.c, "app/a", 7)
	next := pull(x, v.Watch(x.ctx))
	equal(x, next(), 7)
	must.Get(v.Update(x.ctx, increment))(x)
	equal(x, next(), 8)
	must.OK(x, v.Put(x.ctx, 9))
	equal(x, must.Get(v.Get(x.ctx))(x), 9)
	equal(x, must.Get(v.Follow(x.ctx, func(error) {})(x.ctx))(x), 9)
	x.wantStored("app/", "app/a=9")
}

func typedMap(x *cell) {
	m := typed.NewMap[int](x.c, "app/")
	must.OK(x, m.Put(x.ctx, "a", 1), m.Put(x.ctx, "b", 2))
	next := pull(x, m.Watch(x.ctx))
	equal(x, fmt.Sprint(next().Put), "map[a:1 b:2]")
	must.OK(x, m.Delete(x.ctx, "a"))
	equal(x, fmt.Sprint(next().Deleted), "[a]")
	must.Get(m.Update(x.ctx, "b", increment, client.KeyMissing("app/a")))(x)
	equal(x, fmt.Sprint(must.Get(m.All(x.ctx))(x)), "map[b:3]")
	x.wantStored("app/", "app/b=3")
}

// No path may cause a violation by itself, for example with a cache.
func ordered(x *cell) {
	giveUp := ordering.OnViolation(func(context.Context, *ordering.Violation) bool { return false })
	x.c = x.connect(x, x.login, nil, ordering.Option(giveUp))
	for _, value := range []string{"1", "2"} {
		must.Get(x.c.Put(x.ctx, "app/a", value))(x)
		equal(x, x.get("app/a", client.WithSerializable()), "app/a="+value)
		must.Get(x.c.Put(x.ctx, "app/b", value))(x)
		equal(x, x.get("app/a", client.WithSerializable()), "app/a="+value)
	}
	x.wantStored("app/", "app/a=2 app/b=2")
}

// oneRecord is a name server with the SRV record of one endpoint without TLS.
type oneRecord struct {
	discovery.Resolver
	host string
}

func (r oneRecord) LookupSRV(_ context.Context, service, _, _ string) (string, []*net.SRV, error) {
	if service != "etcd-client" {
		return "", nil, &net.DNSError{IsNotFound: true}
	}
	return "", []*net.SRV{{Target: r.host, Port: 2379}}, nil
}

func srvRecords(x *cell) {
	resolver := oneRecord{host: strings.TrimSuffix(x.endpoint, ":2379")}
	found := must.Get(discovery.Endpoints(x.ctx, resolver, "example.test", "", true))(x)
	must.OK(x, x.c.SetEndpoints(found...))
	must.Get(x.c.Put(x.ctx, "app/a", "1"))(x)
	x.wantStored("app/", "app/a=1")
}

func registry(x *cell) {
	const root = "/_etcd/registry/new/"
	x.seed(root + "_config/size=2")
	register := func(ctx context.Context, name string) (string, error) {
		r := discovery.Registration{Service: x.c, Timeout: time.Minute, Token: "new", ID: name, Member: name + "=url"}
		return r.Register(ctx)
	}
	first := x.spawn(func(ctx context.Context) error { return errorOf(register(ctx, "a")) })
	equal(x, must.Get(register(x.ctx, "b"))(x), "a=url,b=url")
	must.OK(x, first.wait())
	x.wantError(errorOf(register(x.ctx, "c")), discovery.ErrFull)
	x.wantStored(root+"members/", root+"members/a=a=url "+root+"members/b=b=url")
}

func (x *cell) leasingKV() *leasing.KV {
	kv := must.Get(leasing.New(x.ctx, x.c, "app/holds/"))(x)
	x.Cleanup(kv.Close)
	return kv
}

// leasingHolder returns a KV that holds app/a.
func (x *cell) leasingHolder() *leasing.KV {
	x.seed("app/a=1")
	kv := x.leasingKV()
	x.wantLeased(kv, "app/a=1")
	equal(x, kv.Holds("app/a"), true)
	x.wantStored("app/holds/app/", "app/holds/app/a=")
	return kv
}

// wantLeased checks that a KV and the cluster agree on app/a.
func (x *cell) wantLeased(kv *leasing.KV, want string) {
	equal(x, pairs(must.Get(kv.Get(x.ctx, "app/a"))(x).Kvs...), want)
	x.wantStored("app/a", want)
}

func leasedKeys(x *cell) {
	holder := x.leasingHolder()
	must.Get(holder.Txn(x.ctx).If(client.Value("app/a").Equal("1")).Then(client.OpPut("app/a", "2")).Commit())(x)
	x.wantLeased(holder, "app/a=2")
	must.Get(x.leasingKV().Put(x.ctx, "app/a", "3"))(x)
	x.wantLeased(holder, "app/a=3")
}

func leasingTimesOut(x *cell) {
	loss := new(replyLoss)
	x.c = x.connect(x, x.login, loss)
	holder := x.leasingHolder()
	loss.next.Store(true)
	x.wantError(errorOf(holder.Put(x.briefly(), "app/a", "2")), client.ErrUnknownOutcome)
	x.wantLeased(holder, "app/a=2")
}

func leasingWithPartialRights(x *cell) {
	x.restrict("app/a", "app/holds/app/a")
	leasedKeys(x)
}

func leasingAtFullQuota(x *cell) {
	holder := x.leasingHolder()
	x.fillQuota("app/holds/")
	must.Get(x.leasingKV().Delete(x.ctx, "app/a"))(x)
	x.wantLeased(holder, "")
}

// otherCluster returns the client of a second cluster without keys. The cells of a path share it.
func (x *cell) otherCluster() *client.Client {
	must.Get(x.other.outside.Delete(x.ctx, "", client.WithPrefix()))(x)
	return x.other.outside
}

func mirrorOut(x *cell) {
	to := x.otherCluster()
	x.seed("app/from/a=1 app/from/b=2")
	x.spawn(mirror.New(x.c, to, mirror.Keys("app/from/"), mirror.Into("copy/")).Run)
	must.Get(x.c.Delete(x.ctx, "app/from/b"))(x)
	x.seed("app/from/c=3")
	elapse(moment)
	equal(x, pairs(must.Get(to.Get(x.ctx, "copy/", client.WithPrefix()))(x).Kvs...), "copy/a=1 copy/c=3")
	x.wantStored("app/", "app/from/a=1 app/from/c=3")
}

func mirrorIn(x *cell) {
	from := x.otherCluster()
	must.Get(from.Put(x.ctx, "source/a", "1"))(x)
	x.seed("app/extra=1")
	running := x.spawn(mirror.New(from, x.c, mirror.Keys("source/"), mirror.Into("app/"), mirror.DeleteExtra()).Run)
	must.Get(from.Put(x.ctx, "source/b", "2"))(x)
	elapse(moment)
	x.wantError(running.stop(), context.Canceled)
	x.wantStored("app/", "app/a=1 app/b=2")
	x.wantStored("\x00mirror/", "")
}

// One side of each mirror uses full names.
func mirrorOverlap(x *cell) {
	x.seed("app/from/a=1")
	for _, into := range []string{"app/", "app/from/copy/"} {
		out := mirror.New(x.c, x.outside, mirror.Keys("app/from/"), mirror.Into(x.full(into)))
		x.wantText(out.Run(x.briefly()), "overlap in one cluster")
		in := mirror.New(x.outside, x.c, mirror.Keys(x.full("app/from/")), mirror.Into(into))
		x.wantText(in.Run(x.briefly()), "overlap in one cluster")
	}
	x.wantStored("app/", "app/from/a=1")
}

func progressInSource(x *cell) {
	x.seed("app/from/a=1")
	progress := mirror.Progress(x.full("app/from/progress"))
	x.spawn(mirror.New(x.c, x.outside, mirror.Keys("app/from/"), mirror.Into(x.full("app/to/")), progress).Run)
	before := x.revision()
	elapse(time.Second)
	equal(x, x.revision(), before)
	x.wantStored("app/to/", "app/to/a=1")
}

// The new source has the cluster id of the old one, and is on the same path.
func rebuiltSource(x *cell) {
	to := x.otherCluster()
	opts := []mirror.Option{mirror.Keys("app/"), mirror.Progress("progress")}
	x.seed("app/a=older app/a=old")
	x.wantError(mirror.New(x.c, to, opts...).Run(x.briefly()), context.DeadlineExceeded)
	rebuilt := startSite(x, x.path).connect(x, x.login, nil)
	must.Get(rebuilt.Put(x.ctx, "app/a", "new"))(x)
	x.wantError(mirror.New(rebuilt, to, opts...).Run(x.briefly()), mirror.ErrSourceReplaced)
	equal(x, pairs(must.Get(to.Get(x.ctx, "app/a"))(x).Kvs...), "app/a=old")
}
