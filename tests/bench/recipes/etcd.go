package main

import (
	"context"
	"errors"
	"runtime"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// newEtcdClient returns a client of etcd with a connection of its own.
func (t *trial) newEtcdClient() *clientv3.Client {
	unary := func(
		ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, next grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		t.calls.Add(1)
		return next(ctx, method, req, resp, cc, opts...)
	}
	stream := func(
		ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		s, err := next(ctx, desc, cc, method, opts...)
		return t.counted(desc, s), err
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{t.address},
		Context:     t.ctx,
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)},
	})
	t.check(err)
	t.atEnd(c.Close)
	return c
}

func connectEtcd(t *trial) *kit {
	c := t.newEtcdClient()
	session := func() *concurrency.Session {
		s, err := concurrency.NewSession(c, concurrency.WithTTL(int(ttl.Seconds())))
		t.check(err)
		return s
	}
	rwLock := func(acquire, release func(*recipe.RWMutex) error) func() lock {
		return func() lock {
			m := recipe.NewRWMutex(session(), name)
			return t.lockOf(
				func(context.Context) error { return acquire(m) },
				func(context.Context) error { return release(m) })
		}
	}
	plain, ranked, b := recipe.NewQueue(c, name), recipe.NewPriorityQueue(c, name), recipe.NewBarrier(c, name)
	take := func(dequeue func() (string, error)) {
		defer func() {
			if t.ctx.Err() != nil && recover() != nil { // a waiting Dequeue panics when its client is closed
				runtime.Goexit()
			}
		}()
		_, err := dequeue()
		t.check(err)
	}
	return &kit{
		mutex: func() lock {
			m := concurrency.NewMutex(session(), name)
			return t.lockOf(m.Lock, m.Unlock)
		},
		tryMutex: func() lock {
			m := concurrency.NewMutex(session(), name)
			return func() func() {
				err := m.TryLock(t.ctx)
				if errors.Is(err, concurrency.ErrLocked) {
					return nil
				}
				t.check(err)
				return func() { t.check(m.Unlock(t.ctx)) }
			}
		},
		reader: rwLock((*recipe.RWMutex).RLock, (*recipe.RWMutex).RUnlock),
		writer: rwLock((*recipe.RWMutex).Lock, (*recipe.RWMutex).Unlock),
		election: func() lock {
			e := concurrency.NewElection(session(), name)
			return t.lockOf(func(ctx context.Context) error { return e.Campaign(ctx, "value") }, e.Resign)
		},
		leader: func() func() {
			e := concurrency.NewElection(session(), name)
			return func() {
				_, err := e.Leader(t.ctx)
				t.check(err)
			}
		},
		queue: queue{
			enqueue: func() { t.check(plain.Enqueue("value")) },
			dequeue: func() { take(plain.Dequeue) },
		},
		priorityQueue: queue{
			enqueue: func() { t.check(ranked.Enqueue("value", 1)) },
			dequeue: func() { take(ranked.Dequeue) },
		},
		barrier: barrier{
			close: func() { t.check(b.Hold()) },
			open:  func() { t.check(b.Release()) },
			wait:  func() { t.check(b.Wait()) },
		},
		doubleBarrier: func() func(string, int) {
			s := session()
			return func(name string, count int) {
				d := recipe.NewDoubleBarrier(s, name, count)
				t.check(d.Enter())
				t.check(d.Leave())
			}
		},
		increment: func(key string) {
			_, err := concurrency.NewSTM(c, func(tx concurrency.STM) error {
				tx.Put(key, tx.Get(key)+"+")
				return nil
			})
			t.check(err)
		},
		native: sync.OnceValue(t.newClient),
	}
}
