package main

import (
	"context"
	"errors"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
)

// newClient returns a client of coordd with a connection of its own. It sends no batches, so each call counts.
func (t *trial) newClient() *client.Client {
	conn, closeConn, err := t.dial()
	t.check(err)
	c, err := client.NewFromConn(countedConn{conn, t}, client.WithoutBatches())
	t.atEnd(closeConn)
	t.check(err)
	t.atEnd(c.Close)
	return c
}

func (t *trial) session(c *client.Client) *concurrency.Session {
	s, err := concurrency.NewSession(t.ctx, c, concurrency.WithTTL(ttl), concurrency.WithContext(t.ctx))
	t.check(err)
	return s
}

// lockOf returns the lock that consists of two methods.
func (t *trial) lockOf(acquire, release func(context.Context) error) lock {
	return func() func() {
		err := acquire(t.ctx)
		if errors.Is(err, concurrency.ErrLocked) {
			return nil
		}
		t.check(err)
		return func() { t.check(release(t.ctx)) }
	}
}

func connectCoordd(t *trial) *kit {
	c := t.newClient()
	rw := func() *concurrency.RWMutex { return concurrency.NewRWMutex(t.session(c), name) }
	plain, ranked, b := recipe.NewQueue(c, name), recipe.NewPriorityQueue(c, name), recipe.NewBarrier(c, name)
	checkValue := func(_ string, err error) { t.check(err) }
	mutex := func() lock {
		m := rw()
		return t.lockOf(m.Lock, m.Unlock)
	}
	return &kit{
		mutex:  mutex,
		writer: mutex,
		tryMutex: func() lock {
			m := rw()
			return t.lockOf(m.TryLock, m.Unlock)
		},
		reader: func() lock {
			m := rw()
			return t.lockOf(m.RLock, m.RUnlock)
		},
		election: func() lock {
			e := concurrency.NewElection(t.session(c), name)
			return t.lockOf(func(ctx context.Context) error { return e.Campaign(ctx, "value") }, e.Resign)
		},
		leader: func() func() {
			e := concurrency.NewElection(t.session(c), name)
			return func() {
				_, err := e.Leader(t.ctx)
				t.check(err)
			}
		},
		queue: queue{
			enqueue: func() { t.check(plain.Enqueue(t.ctx, "value")) },
			dequeue: func() { checkValue(plain.Dequeue(t.ctx)) },
		},
		priorityQueue: queue{
			enqueue: func() { t.check(ranked.Enqueue(t.ctx, "value", 1)) },
			dequeue: func() { checkValue(ranked.Dequeue(t.ctx)) },
		},
		barrier: barrier{
			close: func() { t.check(b.Close(t.ctx)) },
			open:  func() { t.check(b.Open(t.ctx)) },
			wait:  func() { t.check(b.Wait(t.ctx)) },
		},
		doubleBarrier: func() func(string, int) {
			s := t.session(c)
			return func(name string, count int) {
				d := recipe.NewDoubleBarrier(s, name, count)
				t.check(d.Enter(t.ctx))
				t.check(d.Leave(t.ctx))
			}
		},
		increment: func(key string) {
			_, err := concurrency.Transact(t.ctx, c, func(tx *concurrency.Tx) error {
				tx.Put(key, tx.Get(key)+"+")
				return nil
			})
			t.check(err)
		},
		native: func() *client.Client { return c },
	}
}

func tryReader(t *trial, k *kit) lock {
	m := concurrency.NewRWMutex(t.session(k.native()), name)
	return t.lockOf(m.TryRLock, m.RUnlock)
}

func semaphore(limit int64) locker {
	return func(t *trial, k *kit) lock {
		m := concurrency.NewSemaphore(t.session(k.native()), name, limit)
		return t.lockOf(m.Lock, m.Unlock)
	}
}

// mode is how a caller of the Lock service asks for a lock.
type mode struct {
	shared, try    bool
	limit, delayMs int64
}

// unary is a locker that calls Lock and Unlock.
func (m mode) unary(t *trial, k *kit) lock {
	c := k.native()
	r := &lockpb.LockRequest{
		Name:        []byte(name),
		Lease:       int64(t.session(c).Lease()),
		Shared:      m.shared,
		Try:         m.try,
		Limit:       m.limit,
		LockDelayMs: m.delayMs,
	}
	return func() func() {
		held, err := c.Lock(t.ctx, r)
		if t.check(err); len(held.Key) == 0 {
			return nil
		}
		return func() { t.unlock(c, held.Key) }
	}
}

func (t *trial) unlock(c *client.Client, key []byte) {
	_, err := c.Unlock(t.ctx, &lockpb.UnlockRequest{Key: key})
	t.check(err)
}

// stream is a locker that calls Hold, as the CLI and the HTTP API do.
func (m mode) stream(t *trial, k *kit) lock {
	c := k.native()
	r := &coorddpb.HoldRequest{Name: []byte(name), Lease: int64(t.session(c).Lease()), Shared: m.shared}
	return func() func() {
		s, err := services.NewLocksClient(c.Conn()).Hold(t.ctx, r)
		t.check(err)
		await := func(state coorddpb.HoldState) []byte {
			for {
				m, err := s.Recv()
				if t.check(err); m.State == state {
					return m.Key
				}
			}
		}
		key := await(coorddpb.HoldState_HOLD_HELD)
		return func() {
			t.unlock(c, key)
			await(coorddpb.HoldState_HOLD_LOST)
			_, _ = s.Recv() // the end of the stream
		}
	}
}

// campaign is a locker that calls the Election service.
func campaign(t *trial, k *kit) lock {
	c := k.native()
	elections, lease := services.NewElectionClient(c.Conn()), int64(t.session(c).Lease())
	return func() func() {
		won, err := elections.Campaign(t.ctx, &electionpb.CampaignRequest{Name: []byte(name), Lease: lease})
		t.check(err)
		return func() {
			_, err := elections.Resign(t.ctx, &electionpb.ResignRequest{Leader: won.Leader})
			t.check(err)
		}
	}
}
