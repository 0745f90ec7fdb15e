package large

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/tests/cluster"
)

// The load of each client.
const (
	writers     = 2
	putBytes    = 1000
	putInterval = 20 * time.Millisecond // of one writer
	getInterval = 50 * time.Millisecond
	leases      = 10
	leaseTTL    = 5 * time.Second
	loadPrefix  = "load/"

	requestLimit = 10 * time.Second
)

// startLoad starts the load. The watches begin after a revision. stop ends the load, and waits until
// the watches have all its events. Further calls of stop have no effect.
func (r *run) startLoad(revision int64) (stop func()) {
	ctx, cancel := context.WithCancel(r.b.Context())
	watching, endWatches := context.WithCancel(r.b.Context())
	var requests, watches sync.WaitGroup
	seen := make([]atomic.Int64, len(r.clients))
	value := strings.Repeat("v", putBytes)
	for i, c := range r.clients {
		for w := range writers {
			key := fmt.Sprintf("%s%d-%d", loadPrefix, i, w)
			requests.Go(func() { repeat(ctx, putInterval, func() { _ = r.put(ctx, c, key, value) }) }) // the tally has the error
		}
		requests.Go(func() { repeat(ctx, getInterval, func() { r.get(ctx, c) }) })
		for range leases {
			requests.Go(func() { repeat(ctx, time.Second, func() { r.keepLease(ctx, c) }) })
		}
		seen[i].Store(revision)
		watches.Go(func() { r.watch(watching, c, &seen[i]) })
	}
	return sync.OnceFunc(func() {
		defer watches.Wait()
		defer endWatches()
		cancel()
		requests.Wait()
		last := r.header().Revision
		for i := range seen {
			err := cluster.Poll(watching, requestLimit, func() error {
				if got := seen[i].Load(); got < last {
					return fmt.Errorf("watch %d is at revision %d instead of %d", i, got, last)
				}
				return nil
			})
			if err != nil {
				r.b.Error(err)
			}
		}
	})
}

// repeat calls f at most once in each interval, until ctx ends.
func repeat(ctx context.Context, interval time.Duration, f func()) {
	for tick := time.Tick(interval); ctx.Err() == nil; {
		f()
		select {
		case <-tick:
		case <-ctx.Done():
		}
	}
}

// request makes a call with a time limit, and counts it if it fails before ctx ends.
func (r *run) request(ctx context.Context, kind string, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	err := call(limited)
	if err != nil && ctx.Err() == nil {
		r.record(func(t *tally) { t.failed[kind+": "+err.Error()]++ })
	}
	return err
}

func (r *run) put(ctx context.Context, c *clientv3.Client, key, value string) error {
	return r.request(ctx, "put", func(ctx context.Context) error {
		begin := time.Now()
		_, err := c.Put(ctx, key, value)
		took := time.Since(begin)
		r.record(func(t *tally) {
			if t.longestPut = max(t.longestPut, took); err == nil {
				t.puts++
			}
		})
		return err
	})
}

// get reads a random one of the large values linearizably.
func (r *run) get(ctx context.Context, c *clientv3.Client) {
	_ = r.request(ctx, "get", func(ctx context.Context) error { // the tally has the error
		key := dataKey(rand.IntN(r.keys))
		got, err := c.Get(ctx, key)
		if err == nil && (len(got.Kvs) != 1 || len(got.Kvs[0].Value) != *valueBytes) {
			r.b.Errorf("key %s is missing, or its value has another size", key)
		}
		return err
	})
}

// keepLease grants a lease, and renews it until it is lost or ctx ends. etcd's client closes the
// channel if the lease has expired, or if no renewal was answered for one TTL.
func (r *run) keepLease(ctx context.Context, c *clientv3.Client) {
	var answers <-chan *clientv3.LeaseKeepAliveResponse
	err := r.request(ctx, "grant", func(limited context.Context) error {
		granted, err := c.Grant(limited, int64(leaseTTL.Seconds()))
		if err == nil {
			answers, err = c.KeepAlive(ctx, granted.ID)
		}
		return err
	})
	if err != nil {
		return
	}
	for range answers {
	}
	if ctx.Err() == nil {
		r.record(func(t *tally) { t.lostLeases++ })
	}
}

// watch checks that each revision after seen arrives once and in order, until ctx ends.
func (r *run) watch(ctx context.Context, c *clientv3.Client, seen *atomic.Int64) {
	var err error
	// A put of the fill that has timed out may be applied late, so the watch covers all keys.
	for answer := range c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(seen.Load()+1)) {
		err = answer.Err()
		for _, e := range answer.Events {
			if before := seen.Swap(e.Kv.ModRevision); e.Kv.ModRevision != before+1 {
				r.b.Errorf("a watch got revision %d after %d", e.Kv.ModRevision, before)
			}
		}
	}
	if ctx.Err() == nil {
		r.b.Errorf("a watch has ended: %v", err)
	}
}
