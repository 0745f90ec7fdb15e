package main

// This file has the watch caches of API servers.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// quietResources is the number of resources that an API server watches, and that never change.
const quietResources = 60

// cache is the watcher of one resource in one API server.
type cache struct {
	store  *store
	prevKV bool         // whether changes need their previous pairs
	seen   atomic.Int64 // revision of the last event

	mu        sync.Mutex // guards the following fields
	key       []byte     // of the last event
	revisions []int64    // of the valid events, in ascending order
	puts      []span     // from the planned time of a put to the arrival of its event
	repeated  int        // events that came twice or out of order
}

// startCaches starts the watchers of the API servers. They begin at the current revision.
func (p *plane) startCaches(ctx context.Context) error {
	r, err := p.admin.Get(ctx, "revision")
	if err != nil {
		return err
	}
	for _, s := range p.stores {
		if s.expires {
			continue
		}
		for _, client := range s.clients[:p.cachingServers] {
			c := &cache{store: s, prevKV: p.prevKV}
			c.seen.Store(r.Header.Revision)
			p.caches = append(p.caches, c)
			p.background.Go(func() { c.follow(p, client) })
		}
	}
	for _, client := range p.stores[0].clients[:p.cachingServers] {
		for i := range quietResources {
			responses := p.watchPrefix(client, fmt.Sprintf("/registry/quiet-%d/", i), 0)
			p.background.Go(func() {
				for range responses {
				}
			})
		}
	}
	return nil
}

// watchPrefix watches like an API server. From Kubernetes 1.38 on, the feature WatchFromStorageWithoutPrevKV is on by
// default.
func (p *plane) watchPrefix(c *clientv3.Client, prefix string, from int64) clientv3.WatchChan {
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(from), clientv3.WithProgressNotify()}
	if p.prevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	return c.Watch(clientv3.WithRequireLeader(p.ctx), prefix, options...)
}

// follow records events until the background ends. If the watch ends, a new one continues it.
func (c *cache) follow(p *plane, client *clientv3.Client) {
	for from := int64(0); sleep(p.ctx, 10*time.Millisecond) == nil; {
		for r := range p.watchPrefix(client, c.store.prefix, max(from, c.seen.Load()+1)) {
			from = max(from, r.CompactRevision)
			now := p.now()
			for _, e := range r.Events {
				c.record(e, now)
			}
		}
	}
}

// record records an event. A change without a requested previous pair counts as missed, since an API
// server cannot use it.
func (c *cache) record(e *clientv3.Event, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Only a fill has several events in one revision, and their keys ascend.
	if cmp.Or(cmp.Compare(e.Kv.ModRevision, c.seen.Load()), bytes.Compare(e.Kv.Key, c.key)) <= 0 {
		c.repeated++
		return
	}
	c.seen.Store(e.Kv.ModRevision)
	c.key = e.Kv.Key
	if !c.prevKV || e.Kv.Version == 1 || e.PrevKv != nil && len(e.PrevKv.Value) == c.store.bytes {
		c.revisions = append(c.revisions, e.Kv.ModRevision)
	}
	if e.Type == mvccpb.PUT {
		c.puts = append(c.puts, span{timeOf(e.Kv.Value), now})
	}
}

// cached returns a revision up to which all caches have all events.
func (p *plane) cached() int64 {
	revision := int64(math.MaxInt64)
	for _, c := range p.caches {
		revision = min(revision, c.seen.Load())
	}
	return revision
}

// awaitCaches waits for at most callLimit until the caches have seen the last of these writes.
func (p *plane) awaitCaches(ctx context.Context, writes []write) {
	last := map[*store]int64{}
	for _, w := range writes {
		last[w.store] = max(last[w.store], w.revision)
	}
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	for _, c := range p.caches {
		for c.seen.Load() < last[c.store] && sleep(ctx, 10*time.Millisecond) == nil {
		}
	}
}

// missed returns the number of acknowledged writes without a valid event, and of repeated events.
// The caller holds c.mu.
func (c *cache) missed(writes []write) int {
	n := c.repeated
	for _, w := range writes {
		if _, ok := slices.BinarySearch(c.revisions, w.revision); !ok && w.store == c.store && w.revision > 0 {
			n++
		}
	}
	return n
}
