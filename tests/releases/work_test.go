package releases

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/history"
	"github.com/coordd/coordd/tests/load"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// work is a checked load: workers use keys, contenders take turns with a lock, and one session holds
// another lock all the time.
type work struct {
	stop    func()
	workers []*load.Worker
	held    *concurrency.Mutex

	values, turns atomic.Int64
	holders       atomic.Int64
	token         atomic.Int64 // of the last holder
}

func startWork(t *testing.T, connect func() *clientv3.Client) *work {
	ctx, cancel := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	w := &work{stop: func() { cancel(); busy.Wait() }}
	mutex := func(c *clientv3.Client, name string) *concurrency.Mutex {
		return concurrency.NewMutex(must.Get(concurrency.NewSession(c))(t), name)
	}
	w.held = mutex(connect(), "held")
	must.OK(t, w.held.Lock(ctx))
	begin, seed := time.Now(), testenv.SeedOr(t, 0)
	for i := range 6 {
		worker := &load.Worker{
			ID: i, Group: i % 2, KV: connect(), Begin: begin, Values: &w.values,
			Rand: rand.New(rand.NewPCG(seed, uint64(i))), Pause: 15 * time.Millisecond,
		}
		w.workers = append(w.workers, worker)
		busy.Go(func() { worker.Run(ctx) })
	}
	for range 2 {
		c := connect()
		m := mutex(c, "turns")
		busy.Go(func() {
			for ctx.Err() == nil {
				w.takeTurn(ctx, t, c, m)
			}
		})
	}
	t.Cleanup(w.stop)
	return w
}

// takeTurn holds the lock for a moment. Nobody else may hold it, and tokens must not fall.
func (w *work) takeTurn(ctx context.Context, t *testing.T, c *clientv3.Client, m *concurrency.Mutex) {
	if m.Lock(ctx) != nil {
		return // a member has stopped
	}
	r, err := c.Txn(ctx).If(m.IsOwner()).Then(clientv3.OpGet(m.Key())).Commit()
	if err != nil || !r.Succeeded { // a failed Lock deletes its key, perhaps late
		return
	}
	token := r.Responses[0].GetResponseRange().Kvs[0].CreateRevision
	if holders, before := w.holders.Add(1), w.token.Swap(token); holders != 1 || token < before {
		t.Errorf("%d holders; token %d follows %d", holders, token, before)
	}
	time.Sleep(20 * time.Millisecond)
	w.holders.Add(-1)
	w.turns.Add(1)
	for ctx.Err() == nil { // unlike Unlock, a late request cannot end the next turn
		if _, err := c.Txn(ctx).If(m.IsOwner()).Then(clientv3.OpDelete(m.Key())).Commit(); err == nil {
			return
		}
	}
}

// awaitProgress waits for further writes and turns.
func (w *work) awaitProgress(t *testing.T) {
	t.Helper()
	values, turns := w.values.Load(), w.turns.Load()
	cluster.Eventually(t, limit, func() error {
		if w.values.Load() < values+100 || w.turns.Load() < turns+20 {
			return errors.New("the clients make no progress")
		}
		return nil
	})
}

// verify ends the work, checks its history, and returns the last revision.
func (w *work) verify(t *testing.T, c *clientv3.Client) int64 {
	w.stop()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if !must.Get(c.Txn(ctx).If(w.held.IsOwner()).Commit())(t).Succeeded {
		t.Error("the lock from before the upgrade was lost")
	}
	lease := clientv3.LeaseID(must.Get(c.Get(ctx, w.held.Key()))(t).Kvs[0].Lease)
	must.Get(c.KeepAliveOnce(ctx, lease))(t)
	last := must.Get(c.Revoke(ctx, lease))(t).Header.Revision
	if must.Get(c.Get(ctx, w.held.Key()))(t).Count != 0 {
		t.Error("the lock has outlived its lease")
	}
	var ops []porcupine.Operation
	for _, worker := range w.workers {
		ops = append(ops, worker.Ops...)
	}
	verdicts := history.Check(must.Get(history.Resolve(ops, events(ctx, t, c, last)))(t), limit)
	for _, v := range verdicts {
		if v.Result != porcupine.Ok || v.Size < 100 {
			t.Errorf("group %d with %d requests: %s", v.Group, v.Size, v.Result)
		}
	}
	t.Logf("%d requests, %d turns with the lock, %d revisions", len(ops), w.turns.Load(), last)
	return last
}

// events returns the changes of the workers. No revision up to last may be missing.
func events(ctx context.Context, t *testing.T, c *clientv3.Client, last int64) (all []history.Event) {
	seen := int64(1)
	for r := range c.Watch(ctx, "\x00", clientv3.WithRange("z"), clientv3.WithRev(1)) {
		must.OK(t, r.Err())
		for _, e := range r.Events {
			if rev := e.Kv.ModRevision; rev != seen && rev != seen+1 {
				t.Fatalf("revision %d follows %d", rev, seen)
			}
			seen = e.Kv.ModRevision
			if !strings.HasPrefix(string(e.Kv.Key), history.Root) {
				continue
			}
			group, key, err := history.ParseName(string(e.Kv.Key))
			must.OK(t, err)
			event := history.Event{Revision: seen, Group: group, Key: key}
			if e.Type == clientv3.EventTypePut {
				event.Value = must.Get(strconv.ParseInt(string(e.Kv.Value), 10, 64))(t)
			}
			all = append(all, event)
		}
		if seen >= last {
			return all
		}
	}
	t.Fatalf("the watch ended at revision %d of %d", seen, last)
	return nil
}
