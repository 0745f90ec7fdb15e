package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// row is a job for the clients of a proxy.
type row struct {
	name    string
	size    int // the usual N
	clients int
	prepare preparation
}

// preparation sets up a job of the size n, and returns the part that is measured.
type preparation func(t *trial, n int) (job func())

// Sizes of keys and values, in bytes.
const (
	short = 16
	long  = 4 << 10
	large = 1 << 20
)

var rows = []row{
	{"resumed watches", 5000, 10, resumedWatches(100)},
	{"resumed watches, each missed event in its own revision", 5000, 10, resumedWatches(1)},
	{"resumed watches of one key", 5000, 10, resumedWatchesOfOneKey},
	{"new watches", 5000, 10, newWatches},
	{"serializable reads of N/5 keys", 10000, 10, reads(short, short, clientv3.WithSerializable())},
	{"serializable reads of N/5 keys by one client", 10000, 1, reads(short, short, clientv3.WithSerializable())},
	{"serializable reads of N/5 keys of 4 KiB", 5000, 10, reads(long, short, clientv3.WithSerializable())},
	{"serializable reads of N/5 values of 1 MiB", 100, 10, reads(short, large, clientv3.WithSerializable())},
	{"linearizable reads", 5000, 10, reads(short, short)},
	{"linearizable reads of 1 MiB", 100, 10, reads(short, large)},
	{"puts", 5000, 10, puts(short, short)},
	{"puts by one client", 2000, 1, puts(short, short)},
	{"puts with keys of 4 KiB", 2000, 10, puts(long, short)},
	{"puts of 1 MiB", 100, 10, puts(short, large)},
	{"events for 100 watches", 500, 10, events(100, short)},
	{"events of 1 MiB for 10 watches", 30, 10, events(10, large)},
	{"leases: grant, renew and revoke", 1000, 10, leases},
	{"locks: acquire and release", 500, 10, locks},
}

// key returns the key with a number and a length.
func key(i, length int) string { return fmt.Sprintf("%0*d", length, i) }

// fill writes n keys directly to the member, with perRevision of them in each transaction.
func (t *trial) fill(n, keyBytes, valueBytes, perRevision int) {
	value := strings.Repeat("v", valueBytes)
	var ops []clientv3.Op
	for i := range n {
		ops = append(ops, clientv3.OpPut(key(i, keyBytes), value))
		if len(ops) == perRevision || i == n-1 {
			_, err := t.direct.Txn(t.ctx).Then(ops...).Commit()
			t.check(err)
			ops = nil
		}
	}
}

// receive waits for n events of a watch.
func receive(w clientv3.WatchChan, n int) error {
	for r := range w {
		if n -= len(r.Events); n <= 0 || r.Err() != nil {
			return r.Err()
		}
	}
	return errors.New("a watch has ended")
}

// resumedWatches resumes watches of different keys, as after a restart of the proxy. Each has missed one event.
func resumedWatches(perRevision int) preparation {
	return func(t *trial, n int) func() {
		t.fill(n, short, short, perRevision)
		return func() { t.resume(n, n) }
	}
}

func resumedWatchesOfOneKey(t *trial, n int) func() {
	t.fill(1, short, short, 1)
	return func() { t.resume(n, 1) }
}

// resume starts n watches of a number of keys at the first write, and waits until each has an event.
func (t *trial) resume(n, keys int) {
	watches := make([]clientv3.WatchChan, n)
	t.each(n, func(c *clientv3.Client, i int) error {
		watches[i] = c.Watch(t.ctx, key(i%keys, short), clientv3.WithRev(2))
		return nil
	})
	t.each(n, func(_ *clientv3.Client, i int) error { return receive(watches[i], 1) })
}

// watch starts a watch from now on.
func (t *trial) watch(c *clientv3.Client, key string) (clientv3.WatchChan, error) {
	w := c.Watch(t.ctx, key, clientv3.WithCreatedNotify())
	return w, receive(w, 0)
}

func newWatches(t *trial, n int) func() {
	return func() {
		t.each(n, func(c *clientv3.Client, i int) error {
			_, err := t.watch(c, key(i, short))
			return err
		})
	}
}

// reads reads each key five times.
func reads(keyBytes, valueBytes int, opts ...clientv3.OpOption) preparation {
	return func(t *trial, n int) func() {
		keys := max(n/5, 1)
		t.fill(keys, keyBytes, valueBytes, min(max(large/valueBytes, 1), 100))
		return func() {
			t.each(n, func(c *clientv3.Client, i int) error {
				r, err := c.Get(t.ctx, key(i%keys, keyBytes), opts...)
				if err == nil && len(r.Kvs) != 1 {
					return errors.New("a key is missing")
				}
				return err
			})
		}
	}
}

func puts(keyBytes, valueBytes int) preparation {
	return func(t *trial, n int) func() {
		value := strings.Repeat("v", valueBytes)
		return func() {
			t.each(n, func(c *clientv3.Client, i int) error {
				_, err := c.Put(t.ctx, key(i, keyBytes), value)
				return err
			})
		}
	}
}

// events writes one key n times at the member, and waits each time until all watches have the event.
func events(watchers, valueBytes int) preparation {
	return func(t *trial, n int) func() {
		watches := make([]clientv3.WatchChan, watchers)
		t.each(watchers, func(c *clientv3.Client, i int) (err error) {
			watches[i], err = t.watch(c, key(0, short))
			return err
		})
		return func() {
			for range n {
				t.fill(1, short, valueBytes, 1)
				t.each(watchers, func(_ *clientv3.Client, i int) error { return receive(watches[i], 1) })
			}
		}
	}
}

func leases(t *trial, n int) func() {
	return func() {
		t.each(n, func(c *clientv3.Client, _ int) error {
			lease, err := c.Grant(t.ctx, 60)
			if err != nil {
				return err
			}
			_, renewal := c.KeepAliveOnce(t.ctx, lease.ID)
			_, err = c.Revoke(t.ctx, lease.ID)
			return cmp.Or(renewal, err)
		})
	}
}

// locks passes one lock among the clients.
func locks(t *trial, n int) func() {
	mutexes := make([]*concurrency.Mutex, len(t.proxied))
	t.each(len(mutexes), func(c *clientv3.Client, i int) error {
		s, err := concurrency.NewSession(c)
		mutexes[i] = concurrency.NewMutex(s, "lock")
		return err
	})
	return func() {
		t.each(n, func(_ *clientv3.Client, i int) error {
			m := mutexes[i%len(mutexes)]
			if err := m.Lock(t.ctx); err != nil {
				return err
			}
			return m.Unlock(t.ctx)
		})
	}
}
