package power

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	prefix = "k/" // of the keys in the ledger
	// attempt is the time after which a call is given up.
	attempt = 10 * time.Second
)

// ledger records the acknowledged writes. Each has a key of its own.
type ledger struct {
	sent, acknowledged atomic.Int64
	revisions          sync.Map // from the key to its revision
}

func valueOf(key string) string { return strings.Repeat(key, 12) }

// put writes a new key. A write that fails may or may not be in the cluster.
func (l *ledger) put(ctx context.Context, c *clientv3.Client) {
	ctx, cancel := context.WithTimeout(ctx, attempt)
	defer cancel()
	key := fmt.Sprintf("%s%08d", prefix, l.sent.Add(1))
	if r, err := c.Put(ctx, key, valueOf(key)); err == nil {
		l.revisions.Store(key, r.Header.Revision)
		l.acknowledged.Add(1)
	}
}

// background calls f for each machine in a goroutine. stop ends their context, and waits for them.
func background(t *testing.T, machines []*machine, f func(context.Context, *machine)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, m := range machines {
		wg.Go(func() { f(ctx, m) })
	}
	return func() { cancel(); wg.Wait() }
}

// load writes at each member until stop is called.
func (d *drill) load(t *testing.T) (stop func()) {
	return background(t, d.machines, func(ctx context.Context, m *machine) {
		for ; ctx.Err() == nil; time.Sleep(4 * time.Millisecond) {
			d.writes.put(ctx, m.client)
		}
	})
}

// awaitWrites waits until n more writes of the load are acknowledged.
func (d *drill) awaitWrites(t *testing.T, n int64) {
	t.Helper()
	want := d.writes.acknowledged.Load() + n
	cluster.Eventually(t, limit, func() error {
		if missing := want - d.writes.acknowledged.Load(); missing > 0 {
			return fmt.Errorf("%d of %d writes are not acknowledged", missing, n)
		}
		return nil
	})
}

// retry repeats a call until it succeeds, since a busy machine can cause an election at any time.
func retry[T any](ctx context.Context, call func(context.Context) (T, error)) (result T, _ error) {
	err := cluster.Poll(ctx, limit, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, attempt)
		defer cancel()
		result, err = call(ctx)
		return err
	})
	return result, err
}

// commit runs operations that are not in the ledger, and returns the revision after them.
func (d *drill) commit(ctx context.Context, ops ...clientv3.Op) (int64, error) {
	r, err := retry(ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return d.machines[0].client.Txn(ctx).Then(ops...).Commit()
	})
	if err != nil {
		return 0, err
	}
	return r.Header.Revision, nil
}

// mark writes a key that is not in the ledger, and returns its revision.
func (d *drill) mark(ctx context.Context) (int64, error) {
	return d.commit(ctx, clientv3.OpPut("mark", ""))
}

// addBallast overwrites 4 MB of keys, so that work on the data file takes long enough to be cut.
func (d *drill) addBallast(t *testing.T) {
	for i := range 20 {
		var puts []clientv3.Op
		for k := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("ballast/%d/%d", i, k), strings.Repeat(rand.Text(), 77)))
		}
		must.Get(d.commit(t.Context(), puts...))(t)
	}
}
