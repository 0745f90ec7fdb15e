package main

import (
	"context"
	"fmt"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
)

func barrierWaiters(t *trial, n int) func() {
	kits, keeper := t.kits(n), t.connect(t).barrier
	return func() {
		keeper.close()
		passed := make(chan bool, n)
		for _, k := range kits {
			t.spawn(func() {
				k.barrier.wait()
				passed <- true
			})
		}
		t.settle(4 * pause)
		keeper.open()
		for range n {
			receive(t, passed)
		}
	}
}

// doubleBarrierRound lets n sessions enter and leave. Each round has a new name, because etcd's barrier needs that.
func doubleBarrierRound(t *trial, n int) func() {
	kits, passes, rounds := t.kits(n), make([]func(string, int), n), 0
	t.each(n, builders, func(i int) { passes[i] = kits[i].doubleBarrier() })
	return func() {
		rounds++
		t.each(n, n, func(i int) { passes[i](fmt.Sprint(name, rounds), n) })
	}
}

// joinGroup lets an instance join and leave a group of n instances, which have one shard to spare.
// All of them follow that.
func joinGroup(t *trial, n int) func() {
	const instances, claims = name + ".group/instances/", name + ".group/claims/"
	shards := n + 1
	serve := func(ctx context.Context, g *group.Group[string], began func()) error {
		return g.Serve(ctx, "record", shards, func(ctx context.Context, _ int) error {
			began()
			<-ctx.Done()
			return nil
		}, concurrency.WithTTL(ttl))
	}
	for range n {
		g := group.New[string](t.newClient(), name, nil)
		t.spawn(func() { t.check(serve(t.ctx, g, func() {})) })
	}
	t.awaitKeys(instances, n)
	t.awaitKeys(claims, shards)
	g := group.New[string](t.newClient(), name, nil)
	return func() {
		ctx, leave := context.WithCancel(t.ctx)
		defer leave()
		_ = serve(ctx, g, leave) // it returns the cause of ctx
		t.expect("the instance to get a shard", ctx.Err() != nil)
		t.awaitKeys(claims, shards)
	}
}

func transact(t *trial, n int) func() {
	k := t.connect(t)
	t.each(n, builders, func(i int) { k.increment(fmt.Sprint(queuePrefix, i)) })
	return func() { k.increment(queuePrefix + "0") }
}
