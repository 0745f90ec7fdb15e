package main

// This file makes the calls of Kubernetes' API servers.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/pkg/vfs"
)

const (
	apiServers = 3
	// callLimit is the time after which a write fails. It counts from the planned time.
	callLimit = 30 * time.Second
	// readsOfDeletion is how often an API server reads a pod to delete it: for the controller that
	// asks for that, and for the kubelet that confirms it. Updates use its cache.
	readsOfDeletion = 2

	// Events share a lease, which is replaced after eventLeaseAge or eventLeaseKeys.
	eventLeaseTTL  = 3660
	eventLeaseAge  = time.Minute
	eventLeaseKeys = 1000
)

// plane is the API servers of a cluster. Its times count from begin.
type plane struct {
	*trial
	mix     mix
	begin   time.Time
	stores  []*store         // one for each resource
	admin   *clientv3.Client // for compactions and the steps of an operator
	caches  []*cache
	failed  failures
	written atomic.Int64 // acknowledged writes
	payload atomic.Int64 // bytes of their values
	latest  atomic.Int64 // the highest revision of these writes

	ctx        context.Context // of the background
	stop       context.CancelFunc
	background sync.WaitGroup
}

// store is the objects of one resource.
type store struct {
	resource
	clients [apiServers]*clientv3.Client // an API server has a connection for each resource
	slots   []*slot                      // grows only while nothing is written
	turn    atomic.Int64

	mu        sync.Mutex // guards the lease of events
	lease     clientv3.LeaseID
	leaseKeys int
	granted   time.Time
}

// slot is an object and its successors.
type slot struct {
	number int

	mu       sync.Mutex // held during a write
	writes   int        // of all its objects
	revision int64      // of the last write, or 0 if the object does not exist
}

// newPlane connects API servers to members, in turn. The caller must call close.
func (t *trial) newPlane(ctx context.Context, m mix, members []*member) (p *plane, err error) {
	p = &plane{trial: t, mix: m, begin: time.Now()}
	if p.admin, err = t.dialKube(members...); err != nil {
		return nil, err
	}
	for _, r := range m {
		s := &store{resource: r}
		for i := range s.clients {
			if s.clients[i], err = t.dialKube(members[i%len(members)]); err != nil {
				return nil, err
			}
		}
		p.stores = append(p.stores, s)
	}
	p.ctx, p.stop = context.WithCancel(ctx)
	return p, nil
}

// dialKube returns etcd's client, which API servers use. It is closed at the end of the trial.
func (t *trial) dialKube(members ...*member) (*clientv3.Client, error) {
	c, err := newEtcdClient(addresses(members))
	if err == nil {
		t.open = append(t.open, etcdConn{c})
	}
	return c, err
}

// close ends the background.
func (p *plane) close() {
	p.stop()
	p.background.Wait()
}

func (p *plane) now() time.Duration { return time.Since(p.begin) }

// key returns the key of the current object of a slot.
func (s *store) key(o *slot) string {
	generation := 0
	if s.life > 0 {
		generation = o.writes / s.life
	}
	return fmt.Sprintf("%sobject-%08d-%04d", s.prefix, o.number, generation)
}

// fill creates the objects that are missing for a number of nodes. Their ages differ.
func (p *plane) fill(ctx context.Context, nodes int) error {
	var missing int64
	for _, s := range p.stores {
		missing += int64(nodes*s.objects-len(s.slots)) * int64(s.bytes)
	}
	if err := vfs.CheckFree(vfs.OS().Free, p.top, missing*int64(len(p.nodes))*3/2); err != nil {
		return fmt.Errorf("%w, or choose another one with -dir", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for _, s := range p.stores {
		var batch []*slot
		for n := nodes * s.objects; len(s.slots) < n && ctx.Err() == nil; {
			o := &slot{number: len(s.slots)}
			if s.life > 0 {
				o.writes = o.number % s.life
			}
			if s.slots = append(s.slots, o); s.life == 0 || o.writes > 0 {
				batch = append(batch, o)
			}
			if len(batch) == min(100, batchBytes/s.bytes) || len(s.slots) == n {
				full := batch
				g.Go(func() error { return p.create(ctx, s, full) })
				batch = nil
			}
		}
	}
	return g.Wait()
}

// create writes the objects of slots in one transaction.
func (p *plane) create(ctx context.Context, s *store, slots []*slot) error {
	var ops []clientv3.Op
	for _, o := range slots {
		ops = append(ops, clientv3.OpPut(s.key(o), objectValue(s.bytes, p.now())))
	}
	return await(ctx, func() error { // saturated members may refuse it
		r, err := p.admin.Txn(ctx).Then(ops...).Commit()
		if err == nil {
			for _, o := range slots {
				o.revision = r.Header.Revision
			}
		}
		return err
	})
}

// write makes the next write of a resource through an API server, and returns its revision.
func (p *plane) write(ctx context.Context, s *store, server int, planned time.Duration) (int64, error) {
	ctx, cancel := context.WithDeadline(ctx, p.begin.Add(planned+callLimit))
	defer cancel()
	c := s.clients[server]
	var (
		o    *slot
		opts []clientv3.OpOption
	)
	switch {
	case s.expires:
		lease, err := s.sharedLease(ctx, c)
		if err != nil {
			return 0, err
		}
		o, opts = &slot{number: int(s.turn.Add(1))}, append(opts, clientv3.WithLease(lease))
	case s.inTurn:
		o = s.slots[s.turn.Add(1)%int64(len(s.slots))]
	default:
		o = s.slots[rand.IntN(len(s.slots))]
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	key := s.key(o)
	op, size := clientv3.OpDelete(key), 0
	if s.life == 0 || o.writes%s.life < s.life-1 {
		op, size = clientv3.OpPut(key, objectValue(s.bytes, planned), opts...), s.bytes
	}
	for i := 0; op.IsDelete() && i < readsOfDeletion; i++ {
		if _, err := c.Get(ctx, key); err != nil {
			return 0, err
		}
	}
	revision, err := o.commit(ctx, c, op)
	if err == nil {
		p.written.Add(1)
		p.payload.Add(int64(size))
		for old := p.latest.Load(); old < revision && !p.latest.CompareAndSwap(old, revision); {
			old = p.latest.Load()
		}
	}
	return revision, err
}

// commit runs op if the object is unchanged. It is changed if a failed write was applied. Then commit
// tries again with the current revision. It returns 0 if that write has deleted the object.
func (o *slot) commit(ctx context.Context, c *clientv3.Client, op clientv3.Op) (int64, error) {
	key := string(op.KeyBytes())
	for unsure := false; ; {
		txn := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", o.revision)).Then(op)
		if o.revision != 0 || unsure {
			txn = txn.Else(clientv3.OpGet(key))
		}
		r, err := txn.Commit()
		switch {
		case err != nil:
			return 0, err
		case r.Succeeded && op.IsPut():
			o.writes, o.revision = o.writes+1, r.Header.Revision
			return o.revision, nil
		case r.Succeeded && o.revision == 0:
			o.writes++
			return 0, nil
		case r.Succeeded:
			o.writes, o.revision = o.writes+1, 0
			return r.Header.Revision, nil
		case len(r.Responses) == 0:
			unsure = true
		default:
			o.revision = 0
			for _, kv := range r.Responses[0].GetResponseRange().GetKvs() {
				o.revision = kv.ModRevision
			}
		}
	}
}

// sharedLease returns the lease for the next event.
func (s *store) sharedLease(ctx context.Context, c *clientv3.Client) (clientv3.LeaseID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaseKeys == eventLeaseKeys || time.Since(s.granted) > eventLeaseAge {
		r, err := c.Grant(ctx, eventLeaseTTL)
		if err != nil {
			return 0, err
		}
		s.lease, s.leaseKeys, s.granted = r.ID, 0, time.Now()
	}
	s.leaseKeys++
	return s.lease, nil
}

// every calls f in the background, after each pause. It counts the errors.
func (p *plane) every(pause time.Duration, f func(context.Context) error) {
	p.background.Go(func() {
		for sleep(p.ctx, pause) == nil {
			if err := f(p.ctx); err != nil && p.ctx.Err() == nil {
				p.failed.add(p.trial, err)
			}
		}
	})
}

// startUpkeep starts what API servers do at intervals: they compact the revision of one interval
// ago, and list the keys of each resource. The interval is much shorter than the real one, so a
// compaction spares the events that a cache still needs.
func (p *plane) startUpkeep() {
	p.startCompactions()
	p.startLists()
}

func (p *plane) startCompactions() {
	var old, compacted int64
	p.every(p.compaction, func(ctx context.Context) error {
		revision := min(old, p.cached())
		if old = p.latest.Load(); revision <= compacted {
			return nil
		}
		compacted = revision
		_, err := p.admin.Compact(ctx, revision)
		return err
	})
}

func (p *plane) startLists() {
	p.every(time.Minute, func(ctx context.Context) (failed error) {
		for _, s := range p.stores {
			for _, c := range s.clients {
				_, err := c.Get(ctx, s.prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
				failed = errors.Join(failed, err)
			}
		}
		return failed
	})
}
