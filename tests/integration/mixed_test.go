package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var nativePrefix = client.WithPrefix()

func nativeLeaseID(id int64) client.GrantOption { return client.WithLeaseID(client.LeaseID(id)) }

// bothClients checks that both clients in one program see each other's writes and return equivalent
// errors.
func bothClients(t *testing.T, s testCluster) {
	ctx, etcd, native := limited(t), s.Etcd(t), s.Native(t)
	k := key(t, "k")
	w := native.Watch(ctx, key(t, ""), client.WithPrefix(), client.WithCreatedNotify())
	defer w.Close()
	if r := must.Get(w.Next(ctx))(t); !r.Created {
		t.Errorf("the first response of the watch is %v", r)
	}
	put := must.Get(etcd.Put(ctx, k, "from etcd"))(t)
	if r := must.Get(w.Next(ctx))(t); len(r.Events) != 1 || string(r.Events[0].Kv.Value) != "from etcd" || r.Revision != put.Header.Revision {
		t.Errorf("the watch of package client received %v", r)
	}
	if got := must.Get(native.Get(ctx, k))(t); string(got.Kvs[0].Value) != "from etcd" {
		t.Errorf("package client reads %v", got.Kvs)
	}
	swap := must.Get(native.Txn(ctx).If(client.ModRevision(k).Equal(put.Header.Revision)).
		Then(client.OpPut(k, "from native"), client.OpGet(k)).Commit())(t)
	if !swap.Succeeded {
		t.Errorf("wrong answer to the transaction of package client: %v", swap)
	}
	if got := must.Get(etcd.Get(ctx, k))(t); string(got.Kvs[0].Value) != "from native" || got.Kvs[0].ModRevision != swap.Header.Revision {
		t.Errorf("etcd's client reads %v", got.Kvs)
	}
	_, err := native.Get(ctx, k, client.WithRev(swap.Header.Revision+1000))
	_, err2 := etcd.Get(ctx, k, clientv3.WithRev(swap.Header.Revision+1000))
	if !errors.Is(err, errs.ErrFutureRev) || !errors.Is(err2, rpctypes.ErrFutureRev) {
		t.Errorf("errors for a future revision: %v and %v", err, err2)
	}
	if got := must.Get(native.Delete(ctx, key(t, ""), client.WithPrefix()))(t); got.Deleted != 1 {
		t.Errorf("wrong answer to the delete of package client: %v", got)
	}
}

// bothKeepAlive checks that a lease that one client has granted survives if the other client keeps
// it alive.
func bothKeepAlive(t *testing.T, s testCluster) {
	ctx, etcd, native := limited(t), s.Etcd(t), s.Native(t)
	a := must.Get(etcd.Grant(ctx, 4))(t)
	b := must.Get(native.Grant(ctx, 4))(t)
	keeper := native.KeepAlive(ctx, client.LeaseID(a.ID))
	defer keeper.Close()
	kept, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := must.Get(etcd.KeepAlive(kept, clientv3.LeaseID(b.ID)))(t)
	must.Get(native.Put(ctx, key(t, "a"), "", client.WithLease(client.LeaseID(a.ID))))(t)
	must.Get(etcd.Put(ctx, key(t, "b"), "", clientv3.WithLease(clientv3.LeaseID(b.ID))))(t)
	for end := time.Now().Add(2 * time.Duration(max(a.TTL, b.TTL)) * time.Second); time.Now().Before(end); {
		select {
		case r, ok := <-answers:
			if !ok || r.TTL <= 0 {
				t.Fatalf("etcd's client lost the lease: %v", r)
			}
		case <-keeper.Done():
			t.Fatalf("package client lost the lease: %v", keeper.Err())
		case <-time.After(time.Until(end)):
		}
	}
	if got := must.Get(etcd.Get(ctx, key(t, ""), clientv3.WithPrefix()))(t); len(got.Kvs) != 2 {
		t.Errorf("keys of the leases that are kept alive: %v", got.Kvs)
	}
	ch := etcd.Watch(ctx, key(t, ""), clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-ch
	cancel()
	keeper.Close()
	collect(t, ch, 2) // both leases expire
}

// locks checks mutual exclusion with the mutex of etcd's client.
func locks(t *testing.T, s testCluster) {
	ctx := limited(t)
	var inside, total atomic.Int64
	var wait sync.WaitGroup
	for i := range 4 {
		c := s.Etcd(t, i%s.Size())
		wait.Go(func() {
			session, err := concurrency.NewSession(c, concurrency.WithTTL(30))
			if err != nil {
				t.Error(err)
				return
			}
			defer session.Close()
			for range 5 {
				m := concurrency.NewMutex(session, key(t, "lock"))
				if err := m.Lock(ctx); err != nil {
					t.Error(err)
					return
				}
				if n := inside.Add(1); n != 1 {
					t.Errorf("%d clients hold the lock", n)
				}
				total.Add(1)
				inside.Add(-1)
				if err := m.Unlock(ctx); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wait.Wait()
	if total.Load() != 20 {
		t.Errorf("the lock was held %d times, want 20", total.Load())
	}
}

func elections(t *testing.T, s testCluster) {
	ctx := limited(t)
	first := must.Get(concurrency.NewSession(s.Etcd(t, 0), concurrency.WithTTL(30)))(t)
	second := must.Get(concurrency.NewSession(s.Etcd(t, 1), concurrency.WithTTL(30)))(t)
	defer second.Close()
	e1, e2 := concurrency.NewElection(first, key(t, "e")), concurrency.NewElection(second, key(t, "e"))
	if _, err := e1.Leader(ctx); !errors.Is(err, concurrency.ErrElectionNoLeader) {
		t.Errorf("error before the first candidate: %v", err)
	}
	observed := e2.Observe(ctx)
	if err := e1.Campaign(ctx, "one"); err != nil {
		t.Fatal(err)
	}
	won := make(chan error, 1)
	go func() { won <- e2.Campaign(ctx, "two") }()
	if r := <-observed; string(r.Kvs[0].Value) != "one" {
		t.Errorf("observed %v, want the first leader", r)
	}
	if err := e1.Proclaim(ctx, "one again"); err != nil {
		t.Error(err)
	}
	if r := <-observed; string(r.Kvs[0].Value) != "one again" {
		t.Errorf("observed %v, want the new value", r)
	}
	first.Close() // revokes the lease, so the second candidate becomes the leader
	if err := <-won; err != nil {
		t.Fatal(err)
	}
	if r := must.Get(e2.Leader(ctx))(t); string(r.Kvs[0].Value) != "two" {
		t.Errorf("the leader is %v, want the second candidate", r)
	}
	if err := e2.Resign(ctx); err != nil {
		t.Error(err)
	}
}

// stm checks software transactional memory of etcd's client, with all isolation levels that
// preserve sums.
func stm(t *testing.T, s testCluster) {
	ctx := limited(t)
	for _, level := range []concurrency.Isolation{concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads} {
		name := func(i int) string { return key(t, fmt.Sprintf("%d/%d", level, i)) }
		for i := range 3 {
			must.Get(s.Etcd(t).Put(ctx, name(i), "100"))(t)
		}
		if level == concurrency.RepeatableReads { // all its reads are serializable
			catchUp(t, s)
		}
		var wait sync.WaitGroup
		for w := range 3 {
			c := s.Etcd(t, w)
			wait.Go(func() {
				for n := range 8 {
					from, to := name(n%3), name((n+w+1)%3)
					_, err := concurrency.NewSTM(c, func(m concurrency.STM) error {
						a, err := strconv.Atoi(m.Get(from))
						b, err2 := strconv.Atoi(m.Get(to))
						if err := errors.Join(err, err2); err != nil || from == to {
							return err
						}
						m.Put(from, strconv.Itoa(a-7))
						m.Put(to, strconv.Itoa(b+7))
						return nil
					}, concurrency.WithIsolation(level), concurrency.WithAbortContext(ctx))
					if err != nil {
						t.Errorf("isolation %d: %v", level, err)
					}
				}
			})
		}
		wait.Wait()
		sum := 0
		for i := range 3 {
			sum += must.Get(strconv.Atoi(string(must.Get(s.Etcd(t).Get(ctx, name(i)))(t).Kvs[0].Value)))(t)
		}
		if sum != 300 {
			t.Errorf("isolation %d: the sum is %d, want 300", level, sum)
		}
	}
}
