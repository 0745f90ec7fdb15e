package programs

// This file has the programs that do not compete for a single claim.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdconcurrency "go.etcd.io/etcd/client/v3/concurrency"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/client/leasing"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/clock"
)

// part is a group of programs. Each method returns when its step has had its effect.
type part interface {
	// start brings the programs into the state to which the cluster will return.
	start(*testing.T, *Scenario)
	// handOver waits for the changes that the cluster will lose. Scenario.release is closed before.
	handOver(*testing.T, *Scenario)
	// resume waits until the programs work in the restored cluster.
	resume(*testing.T, *Scenario)
}

// shards is a group whose last instance joins in the lost writes, and gets shards of the others.
type shards struct{}

const shardCount = 3

var instances = []string{"instance 1", "instance 2", "instance 3"}

func shardName(shard int) string { return fmt.Sprint("shard-", shard) }

func (shards) serve(t *testing.T, s *Scenario, instance string) {
	s.launch(t, instance, func(ctx context.Context) error {
		return group.New[string](s.native, "workers", nil).Serve(ctx, instance, shardCount, func(held context.Context, shard int) error {
			tenure := &tenure{
				fence:   s.contextFence(held),
				claim:   shardName(shard),
				limit:   1,
				program: instance,
				begin:   time.Now(),
			}
			for held.Err() == nil {
				s.write(tenure)
				_ = clock.Sleep(held, pace) // the loop checks held
			}
			return nil
		}, s.withTTL())
	})
	s.awaitWrite(t, instance, func(w span) bool { return w.program == instance })
}

// start leaves no shard on its way from one instance to another, since such a shard would be free in the restored
// state.
func (g shards) start(t *testing.T, s *Scenario) {
	g.serve(t, s, instances[0])
	g.serve(t, s, instances[1])
	for shard := range shardCount {
		s.awaitWrite(t, shardName(shard), func(w span) bool { return w.claim == shardName(shard) })
	}
}

func (g shards) handOver(t *testing.T, s *Scenario) { g.serve(t, s, instances[2]) }

func (shards) resume(t *testing.T, s *Scenario) {
	for _, instance := range instances {
		s.awaitWrite(t, instance+" in the restored cluster", func(w span) bool { return w.restored && w.program == instance })
	}
	for shard := range shardCount {
		s.awaitWrite(t, shardName(shard)+" in the restored cluster", func(w span) bool { return w.restored && w.claim == shardName(shard) })
	}
}

// finishedJob is a worker that finishes its job in the lost writes, and keeps its session. The job returns with its
// claim.
type finishedJob struct{ claimed atomic.Bool }

const finishedKey = "finished-job.done"

func (j *finishedJob) start(t *testing.T, s *Scenario) {
	queue := recipe.NewJobQueue(s.native, "finished-job")
	must.OK(t, queue.Add(s.ctx, "job"))
	s.launch(t, "the worker", func(ctx context.Context) error {
		return queue.Work(ctx, func(held context.Context, job *recipe.Job) error {
			j.claimed.Store(true)
			job.Then(client.OpPut(finishedKey, "done"))
			select {
			case <-s.release:
			case <-held.Done():
			}
			return nil
		}, s.withTTL())
	})
	s.await(t, func() error { return unless(j.claimed.Load(), "the worker has no job") })
}

func (j *finishedJob) handOver(t *testing.T, s *Scenario) { s.awaitValue(t, finishedKey, "done") }

// resume waits for the second run, since the restored state lacks the result of the first.
func (j *finishedJob) resume(t *testing.T, s *Scenario) { s.awaitValue(t, finishedKey, "done") }

// leased is a key that one cache of package leasing gives up in the lost writes, and a second one takes.
type leased struct{ first, second, writer *leasing.KV }

const leasedKey = "leased"

func (l *leased) start(t *testing.T, s *Scenario) {
	for _, kv := range []**leasing.KV{&l.first, &l.second, &l.writer} {
		*kv = must.Get(leasing.New(s.ctx, s.native, "leasing/", leasing.WithTTL(s.TTL), leasing.WithRest(0)))(t)
		t.Cleanup((*kv).Close)
	}
	l.write(t, s, "restored")
	l.take(t, s, l.first)
}

func (l *leased) handOver(t *testing.T, s *Scenario) {
	l.write(t, s, "lost")
	l.take(t, s, l.second)
}

func (l *leased) resume(t *testing.T, s *Scenario) {
	for _, kv := range []*leasing.KV{l.second, l.first} {
		value := time.Now().String()
		l.write(t, s, value)
		if r := must.Get(kv.Get(s.ctx, leasedKey))(t); string(r.Kvs[0].Value) != value {
			t.Errorf("a cache has read %q after the write of %q", r.Kvs[0].Value, value)
		}
		l.take(t, s, kv)
	}
}

func (l *leased) write(t *testing.T, s *Scenario, value string) {
	s.await(t, func() error {
		ctx, cancel := context.WithTimeout(s.ctx, limit)
		defer cancel()
		if _, err := l.writer.Put(ctx, leasedKey, value); err != nil {
			return fmt.Errorf("the leasing key is not free: %w", err)
		}
		return nil
	})
}

func (l *leased) take(t *testing.T, s *Scenario, kv *leasing.KV) {
	s.await(t, func() error {
		_, err := kv.Get(s.ctx, leasedKey)
		return errors.Join(err, unless(kv.Holds(leasedKey), "the cache does not hold its key"))
	})
}

// registrations are a key with a session of etcd's package, and an instance of a group without shards.
type registrations struct {
	lease    atomic.Int64 // with which the key was last written
	original []int64      // the leases of both before the disaster
}

const registeredKey = "services/web/1"

func (r *registrations) start(t *testing.T, s *Scenario) {
	s.launch(t, "the registration with etcd's client", func(ctx context.Context) error {
		s.eachEtcdSession(ctx, func() bool { return ctx.Err() == nil }, func(session *etcdconcurrency.Session) {
			if _, err := s.etcd.Put(session.Ctx(), registeredKey, "address", clientv3.WithLease(session.Lease())); err == nil {
				r.lease.Store(int64(session.Lease()))
				<-session.Done()
			}
		})
		return nil
	})
	s.launch(t, "Join", func(ctx context.Context) error {
		return group.New[string](s.native, "web", nil).Join(ctx, "address", s.withTTL())
	})
	s.await(t, func() (err error) {
		r.original, err = r.leases(s)
		return err
	})
}

func (*registrations) handOver(*testing.T, *Scenario) {}

// resume must be called after the restored sessions have expired. A registration that exists then is a new one.
func (r *registrations) resume(t *testing.T, s *Scenario) {
	s.await(t, func() error {
		leases, err := r.leases(s)
		old := slices.ContainsFunc(leases, func(id int64) bool { return slices.Contains(r.original, id) })
		return errors.Join(err, unless(!old, "a registration still has its old lease"))
	})
}

// leases returns the leases of both registrations, if each exists exactly once.
func (r *registrations) leases(s *Scenario) ([]int64, error) {
	key, err := s.native.Get(s.ctx, registeredKey)
	if err != nil {
		return nil, err
	}
	if len(key.Kvs) == 0 || key.Kvs[0].Lease != r.lease.Load() {
		return nil, fmt.Errorf("the registration is %v, but its program has the lease %d", key.Kvs, r.lease.Load())
	}
	listed, err := group.New[string](s.native, "web", nil).Instances(s.ctx)
	if err != nil || len(listed) != 1 {
		return nil, errors.Join(err, fmt.Errorf("the group has the instances %v, want one", listed))
	}
	return []int64{key.Kvs[0].Lease, int64(listed[0].Lease)}, nil
}

// longLease is a lease of 30 days with a key. It is no session, so its program needs no new one.
type longLease struct {
	id       client.LeaseID
	revision int64
}

const (
	longKey = "licence"
	longTTL = 30 * 24 * 60 * 60
)

func (l *longLease) start(t *testing.T, s *Scenario) {
	l.id = client.LeaseID(must.Get(s.native.Grant(s.ctx, longTTL))(t).ID)
	l.revision = must.Get(s.native.Put(s.ctx, longKey, "value", client.WithLease(l.id)))(t).Header.Revision
}

func (*longLease) handOver(*testing.T, *Scenario) {}

func (l *longLease) resume(t *testing.T, s *Scenario) {
	if r := must.Get(s.etcd.KeepAliveOnce(s.ctx, clientv3.LeaseID(l.id)))(t); r.TTL != longTTL {
		t.Errorf("the lease of 30 days was renewed for %d s", r.TTL)
	}
	kvs := must.Get(s.native.Get(s.ctx, longKey))(t).Kvs
	if len(kvs) != 1 || kvs[0].Lease != int64(l.id) || kvs[0].ModRevision != l.revision {
		t.Errorf("the key of the lease of 30 days is %v, want the lease %d and the revision %d", kvs, l.id, l.revision)
	}
}
