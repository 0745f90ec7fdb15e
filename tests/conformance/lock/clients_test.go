package lock

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
)

func session(t testing.TB, cli *clientv3.Client) *concurrency.Session {
	t.Helper()
	s, err := concurrency.NewSession(cli, concurrency.WithTTL(30))
	target.Must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// A session ends when its lease is revoked or when it is closed, and its mutex with it.
func TestSession(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	s, err := concurrency.NewSession(cli, concurrency.WithTTL(3)) // renewed, and so noticed, every second
	target.Must(t, err)
	mu := concurrency.NewMutex(s, "m")
	target.Must(t, mu.Lock(ctx(t)))
	_, err = cli.Revoke(ctx(t), s.Lease())
	target.Must(t, err)
	select {
	case <-s.Done():
	case <-time.After(10 * time.Second):
		t.Error("the session does not know that its lease is gone")
	}
	s2 := session(t, cli)
	mu2 := concurrency.NewMutex(s2, "m")
	target.Must(t, mu2.TryLock(ctx(t)))
	target.Must(t, s2.Close())
	target.Must(t, concurrency.NewMutex(session(t, cli), "m").TryLock(ctx(t)))
}

// The client's Mutex: exclusive, try-lock, ownership in transactions, and errors of misuse.
func TestMutex(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	a, b := concurrency.NewMutex(session(t, cli), "m"), concurrency.NewMutex(session(t, cli), "m")
	target.Must(t, a.Lock(ctx(t)))
	target.WantIs(t, "try", b.TryLock(ctx(t)), concurrency.ErrLocked)
	own := func(mu *concurrency.Mutex) bool {
		t.Helper()
		r, err := cli.Txn(ctx(t)).If(mu.IsOwner()).Then(clientv3.OpPut("x", "1")).Commit()
		target.Must(t, err)
		return r.Succeeded
	}
	if !own(a) {
		t.Error("the holder does not own the lock")
	}
	target.Must(t, a.Unlock(ctx(t)))
	if own(a) {
		t.Error("owned after unlock")
	}
	target.WantIs(t, "second unlock", a.Unlock(ctx(t)), concurrency.ErrLockReleased)
	target.Must(t, b.TryLock(ctx(t)))
	short, cancel := context.WithTimeout(ctx(t), 200*time.Millisecond)
	defer cancel()
	target.WantIs(t, "lock with a deadline", a.Lock(short), context.DeadlineExceeded)
	target.Must(t, b.Unlock(ctx(t)))
	target.Must(t, a.TryLock(ctx(t)))
}

// Mutexes on all members never overlap: an unguarded counter loses nothing.
func TestMutexGuardsACounter(t *testing.T) {
	c := target.Three(t)
	var wg sync.WaitGroup
	for i := range 5 {
		cli := c.Members[i%3].Client()
		s := session(t, cli)
		wg.Go(func() {
			mu := concurrency.NewMutex(s, "m")
			for range 8 {
				if err := mu.Lock(ctx(t)); err != nil {
					t.Error(err)
					return
				}
				g, err := cli.Get(ctx(t), "n")
				n := 0
				if err == nil && len(g.Kvs) == 1 {
					n, _ = strconv.Atoi(string(g.Kvs[0].Value))
				}
				if err == nil {
					_, err = cli.Put(ctx(t), "n", strconv.Itoa(n+1))
				}
				if err == nil {
					err = mu.Unlock(ctx(t))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	g, err := c.Client().Get(ctx(t), "n")
	if err != nil || len(g.Kvs) != 1 || string(g.Kvs[0].Value) != "40" {
		t.Errorf("counter %v %v, want 40", g, err)
	}
}

// The client's Election: campaign, proclaim, observe, resign, and taking it up again.
func TestElectionClient(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	s1, s2 := session(t, cli), session(t, cli)
	e1, e2 := concurrency.NewElection(s1, "e"), concurrency.NewElection(s2, "e")
	_, err := e1.Leader(ctx(t))
	target.WantIs(t, "leader", err, concurrency.ErrElectionNoLeader)
	target.WantIs(t, "proclaim", e1.Proclaim(ctx(t), "x"), concurrency.ErrElectionNotLeader)
	target.Must(t, e1.Campaign(ctx(t), "one"))
	obs := e2.Observe(ctx(t))
	want := func(v string) {
		t.Helper()
		select {
		case r := <-obs:
			if len(r.Kvs) != 1 || string(r.Kvs[0].Value) != v {
				t.Fatalf("observed %v, want %s", r, v)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("did not observe %s", v)
		}
	}
	want("one")
	target.Must(t, e1.Proclaim(ctx(t), "uno"))
	want("uno")
	done := make(chan error, 1)
	go func() { done <- e2.Campaign(ctx(t), "two") }()
	target.Until(t, 10*time.Second, "second candidate", func() bool {
		g, err := cli.Get(ctx(t), "e/", clientv3.WithPrefix())
		return err == nil && g.Count == 2
	})
	resumed := concurrency.ResumeElection(s1, "e", e1.Key(), e1.Rev())
	target.Must(t, resumed.Proclaim(ctx(t), "eins"))
	want("eins")
	target.Must(t, resumed.Resign(ctx(t)))
	want("two")
	target.Must(t, <-done)
	target.WantIs(t, "proclaim of one who resigned", e1.Proclaim(ctx(t), "x"), concurrency.ErrElectionNotLeader)
}

// Money moved between accounts in transactional memory is neither lost nor made, at each isolation
// level that promises it.
func TestSTMBank(t *testing.T) {
	m, _ := one(t)
	for level, iso := range map[string]concurrency.Isolation{
		"SerializableSnapshot": concurrency.SerializableSnapshot, "Serializable": concurrency.Serializable,
		"RepeatableReads": concurrency.RepeatableReads, "ReadCommitted": concurrency.ReadCommitted,
	} {
		t.Run(level, func(t *testing.T) {
			cli := m.Client()
			const accounts, workers, moves = 6, 4, 15
			key := func(i int) string { return fmt.Sprintf("%s/%d", level, i) }
			for i := range accounts * 2 {
				_, err := cli.Put(ctx(t), key(i), "100")
				target.Must(t, err)
			}
			var wg sync.WaitGroup
			for w := range workers {
				rng := rand.New(rand.NewSource(int64(w)))
				wg.Go(func() {
					for range moves {
						from, to := rng.Intn(accounts), rng.Intn(accounts)
						if iso == concurrency.ReadCommitted {
							// This level does not notice conflicts: each worker has accounts of its
							// own.
							from, to = 2*w, 2*w+1
						}
						if from == to {
							continue
						}
						amount := rng.Intn(20)
						_, err := concurrency.NewSTM(cli, func(s concurrency.STM) error {
							x, _ := strconv.Atoi(s.Get(key(from)))
							y, _ := strconv.Atoi(s.Get(key(to)))
							s.Put(key(from), strconv.Itoa(x-amount))
							s.Put(key(to), strconv.Itoa(y+amount))
							return nil
						}, concurrency.WithIsolation(iso), concurrency.WithAbortContext(ctx(t)))
						if err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			g, err := cli.Get(ctx(t), level+"/", clientv3.WithPrefix())
			target.Must(t, err)
			sum := 0
			for _, kv := range g.Kvs {
				n, err := strconv.Atoi(string(kv.Value))
				target.Must(t, err)
				sum += n
			}
			if sum != accounts*2*100 {
				t.Errorf("sum %d, want %d", sum, accounts*2*100)
			}
		})
	}
}

// Transactional memory sees its own writes, applies nothing when it fails, and prefetches.
func TestSTMBasics(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	boom := errors.New("boom")
	_, err := concurrency.NewSTM(cli, func(s concurrency.STM) error { s.Put("k", "1"); return boom })
	target.WantIs(t, "failed function", err, boom)
	g, err := cli.Get(ctx(t), "k")
	if err != nil || len(g.Kvs) != 0 {
		t.Errorf("a failed function wrote %v %v", g, err)
	}
	_, err = cli.Put(ctx(t), "p", "prefetched")
	target.Must(t, err)
	r, err := concurrency.NewSTM(cli, func(s concurrency.STM) error {
		s.Put("k", "1")
		if s.Get("k") != "1" || s.Get("p") != "prefetched" || s.Rev("missing") != 0 {
			return boom
		}
		s.Del("p")
		if s.Get("p") != "" {
			return boom
		}
		return nil
	}, concurrency.WithPrefetch("p", "missing"))
	if err != nil || !r.Succeeded {
		t.Errorf("%v %v", r, err)
	}
	g, err = cli.Get(ctx(t), "", clientv3.WithPrefix())
	if err != nil || target.Keys(g.Kvs) != "k" {
		t.Errorf("%v %v", g, err)
	}
}

// A leasing client serves reads from its cache and still never returns what another client has
// overwritten.
func TestLeasing(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	kv1, close1, err := leasing.NewKV(m.Client(), "lease/")
	target.Must(t, err)
	defer close1()
	kv2, close2, err := leasing.NewKV(m.Client(), "lease/")
	target.Must(t, err)
	defer close2()
	want := func(kv clientv3.KV, key, v string) {
		t.Helper()
		g, err := kv.Get(ctx(t), key)
		if err != nil || len(g.Kvs) != 1 || string(g.Kvs[0].Value) != v {
			t.Fatalf("%v %v, want %s", g, err, v)
		}
	}
	_, err = cli.Put(ctx(t), "k", "1")
	target.Must(t, err)
	want(kv1, "k", "1")
	if g, err := cli.Get(ctx(t), "lease/k"); err != nil || len(g.Kvs) != 1 || g.Kvs[0].Lease == 0 {
		t.Errorf("no marker of the cached key: %v %v", g, err)
	}
	for i := range 10 {
		v := fmt.Sprint(i)
		_, err = kv2.Put(ctx(t), "k", v)
		target.Must(t, err)
		want(kv1, "k", v)
		want(kv2, "k", v)
	}
	tx, err := kv1.Txn(ctx(t)).If(clientv3.Compare(clientv3.Value("k"), "=", "9")).Then(clientv3.OpPut("k", "t"), clientv3.OpGet("k")).Commit()
	if err != nil || !tx.Succeeded {
		t.Errorf("txn: %v %v", tx, err)
	}
	want(kv2, "k", "t")
	_, err = kv2.Delete(ctx(t), "k")
	target.Must(t, err)
	if g, err := kv1.Get(ctx(t), "k"); err != nil || len(g.Kvs) != 0 {
		t.Errorf("deleted elsewhere: %v %v", g, err)
	}
}

// A namespaced client sees only its prefix, in reads, writes, transactions, watches and leases.
func TestNamespace(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	kv, w, l := namespace.NewKV(cli.KV, "app/"), namespace.NewWatcher(cli.Watcher, "app/"), namespace.NewLease(cli.Lease, "app/")
	_, err := cli.Put(ctx(t), "outside", "x")
	target.Must(t, err)
	_, err = cli.Put(ctx(t), "zoo", "x")
	target.Must(t, err)
	events := w.Watch(ctx(t), "", clientv3.WithPrefix())
	g, err := l.Grant(ctx(t), 60)
	target.Must(t, err)
	_, err = kv.Put(ctx(t), "k", "v", clientv3.WithLease(g.ID))
	target.Must(t, err)
	_, err = cli.Put(ctx(t), "application", "x")
	target.Must(t, err)
	tx, err := kv.Txn(ctx(t)).If(clientv3.Compare(clientv3.Version("k"), "=", 1)).Then(
		clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("n", "1")}, nil), clientv3.OpGet("k")).Commit()
	if err != nil || !tx.Succeeded || string(tx.Responses[1].GetResponseRange().Kvs[0].Key) != "k" {
		t.Errorf("txn: %v %v", tx, err)
	}
	r, err := kv.Get(ctx(t), "", clientv3.WithFromKey())
	if err != nil || target.Keys(r.Kvs) != "k n" {
		t.Errorf("inside: %v %v", r, err)
	}
	r, err = cli.Get(ctx(t), "", clientv3.WithPrefix())
	if err != nil || target.Keys(r.Kvs) != "app/k app/n application outside zoo" {
		t.Errorf("outside: %v %v", r, err)
	}
	ttl, err := l.TimeToLive(ctx(t), g.ID, clientv3.WithAttachedKeys())
	if err != nil || len(ttl.Keys) != 1 || string(ttl.Keys[0]) != "k" {
		t.Errorf("lease: %v %v", ttl, err)
	}
	var seen []string
	for len(seen) < 2 {
		select {
		case e := <-events:
			for _, ev := range e.Events {
				seen = append(seen, string(ev.Kv.Key))
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("events so far: %v", seen)
		}
	}
	if strings.Join(seen, " ") != "k n" {
		t.Errorf("events %v", seen)
	}
	_, err = kv.Delete(ctx(t), "", clientv3.WithFromKey())
	target.Must(t, err)
	r, err = cli.Get(ctx(t), "", clientv3.WithPrefix())
	if err != nil || target.Keys(r.Kvs) != "application outside zoo" {
		t.Errorf("after deleting everything inside: %v %v", r, err)
	}
}

// A mirror gets the state at one revision in pages, and after it every change exactly once.
func TestMirror(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	const n = 2500 // more than two pages
	for i := 0; i < n; i += 100 {
		var ops []clientv3.Op
		for j := i; j < i+100; j++ {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("src/%05d", j), "base"))
		}
		_, err := cli.Txn(ctx(t)).Then(ops...).Commit()
		target.Must(t, err)
	}
	_, err := cli.Put(ctx(t), "other", "x")
	target.Must(t, err)
	s := mirror.NewSyncer(cli, "src/", 0)
	state := map[string]string{}
	base, errs := s.SyncBase(ctx(t))
	first := true
	for page := range base {
		for _, kv := range page.Kvs {
			if _, twice := state[string(kv.Key)]; twice {
				t.Errorf("%s came twice", kv.Key)
			}
			state[string(kv.Key)] = string(kv.Value)
		}
		if first { // changes during the copy belong to the updates
			first = false
			_, err := cli.Put(ctx(t), "src/00001", "changed")
			target.Must(t, err)
			_, err = cli.Delete(ctx(t), "src/02499")
			target.Must(t, err)
		}
	}
	target.Must(t, <-errs)
	if len(state) != n || state["src/00001"] != "base" || state["src/02499"] != "base" {
		t.Fatalf("%d keys, %q %q", len(state), state["src/00001"], state["src/02499"])
	}
	updates := s.SyncUpdates(ctx(t))
	_, err = cli.Put(ctx(t), "src/new", "1")
	target.Must(t, err)
	var got []string
	for len(got) < 3 {
		select {
		case u := <-updates:
			target.Must(t, u.Err())
			for _, e := range u.Events {
				got = append(got, fmt.Sprintf("%v %s=%s", e.Type, e.Kv.Key, e.Kv.Value))
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("updates so far: %v", got)
		}
	}
	if s := strings.Join(got, ", "); s != "PUT src/00001=changed, DELETE src/02499=, PUT src/new=1" {
		t.Errorf("updates %s", s)
	}
}

// The recipes work: a barrier, a double barrier, queues and a readers-writer lock.
func TestRecipes(t *testing.T) {
	m, _ := one(t)
	cli := m.Client()
	t.Run("Barrier", func(t *testing.T) {
		b := recipe.NewBarrier(cli, "barrier")
		target.Must(t, b.Hold())
		target.WantIs(t, "second hold", recipe.NewBarrier(cli, "barrier").Hold(), recipe.ErrKeyExists)
		done := make(chan error, 1)
		go func() { done <- recipe.NewBarrier(cli, "barrier").Wait() }()
		target.Must(t, b.Release())
		target.Must(t, <-done)
	})
	t.Run("DoubleBarrier", func(t *testing.T) {
		done := make(chan error, 3)
		for range 3 {
			s := session(t, cli)
			go func() {
				b := recipe.NewDoubleBarrier(s, "double", 3)
				if err := b.Enter(); err != nil {
					done <- err
					return
				}
				done <- b.Leave()
			}()
		}
		for range 3 {
			select {
			case err := <-done:
				target.Must(t, err)
			case <-time.After(10 * time.Second):
				t.Fatal("the barrier does not open")
			}
		}
	})
	t.Run("Queues", func(t *testing.T) {
		q, p := recipe.NewQueue(cli, "queue"), recipe.NewPriorityQueue(cli, "prio")
		for i := range 5 {
			target.Must(t, q.Enqueue(fmt.Sprint(i)))
			target.Must(t, p.Enqueue(fmt.Sprint(i), uint16(9-i)))
		}
		for i := range 5 {
			if v, err := q.Dequeue(); err != nil || v != fmt.Sprint(i) {
				t.Errorf("queue: %s %v", v, err)
			}
			if v, err := p.Dequeue(); err != nil || v != fmt.Sprint(4-i) {
				t.Errorf("priority queue: %s %v", v, err)
			}
		}
	})
	t.Run("RWMutex", func(t *testing.T) {
		r1, r2, w := recipe.NewRWMutex(session(t, cli), "rw"), recipe.NewRWMutex(session(t, cli), "rw"), recipe.NewRWMutex(session(t, cli), "rw")
		target.Must(t, r1.RLock())
		target.Must(t, r2.RLock())
		locked := make(chan error, 1)
		go func() { locked <- w.Lock() }()
		target.Must(t, r1.RUnlock())
		select {
		case <-locked:
			t.Error("written under a reader")
		case <-time.After(200 * time.Millisecond):
		}
		target.Must(t, r2.RUnlock())
		target.Must(t, <-locked)
	})
}
