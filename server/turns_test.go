package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
)

// withWaiters starts a member that has a queue of keys below l/.
func withWaiters(t *testing.T, waiters int, change func(*Config)) *Node {
	c := newCluster(t, 1)
	change(&c.cfgs[0])
	n := c.run().nodes[0]
	c.raised(n)
	for i := 0; i < waiters; i += 100 {
		var puts []*rpcpb.PutRequest
		for j := range 100 {
			puts = append(puts, putRequest(fmt.Sprint("l/", i+j), ""))
		}
		if _, err := n.Txn(t.Context(), txnOfPuts(puts...)); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// enterQueue returns a transaction that reads the oldest waiter in both branches, as clients of etcd do for a lock.
func enterQueue(i int) *rpcpb.TxnRequest {
	oldest := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{
		Key: []byte("l/"), RangeEnd: []byte("l0"), Limit: 1, SortTarget: rpcpb.RangeRequest_CREATE, SortOrder: rpcpb.RangeRequest_ASCEND,
	}}}
	r := txnOfPuts(putRequest(fmt.Sprint("l/x", i), ""))
	r.Success, r.Failure = append(r.Success, oldest), append(r.Failure, oldest)
	return r
}

func TestTurnsPassLocksAndDeletions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const batch = 200 * time.Millisecond
		n := withWaiters(t, 4000, func(c *Config) { c.BeforeApply = func() { time.Sleep(batch) } })
		var wg sync.WaitGroup
		defer wg.Wait()
		for i := range 80 {
			wg.Go(func() {
				if _, err := n.Txn(t.Context(), enterQueue(i)); err != nil {
					t.Errorf("waiter %d: %v", i, err)
				}
			})
		}
		synctest.Wait()
		deletions, began := new(rpcpb.TxnRequest), time.Now()
		for i := range 100 {
			deletions.Success = append(deletions.Success, &rpcpb.RequestOp{
				Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: fmt.Append(nil, "z", i)}},
			})
		}
		if _, err := n.Txn(t.Context(), deletions); err != nil || time.Since(began) > 4*batch {
			t.Errorf("the deletions have taken %v: %v", time.Since(began), err)
		}
	})
}

func TestTurnOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		n := withWaiters(t, 3500, func(c *Config) {
			c.BeforeApply = func() {
				for stalled.Load() {
					time.Sleep(10 * time.Millisecond)
				}
			}
		})
		before := n.Revision()
		stalled.Store(true)
		for i := range 40 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
			_, _ = n.Txn(ctx, enterQueue(i))
			cancel()
		}
		stalled.Store(false)
		if time.Sleep(time.Second); n.Revision()-before > 20 {
			t.Errorf("%d costly writes have waited for the apply loop", n.Revision()-before)
		}
	})
}

// The first attempt adds the key with which its compares exceed the limit.
func TestAppliedWriteIsNotRefusedForItsCost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, r := withWaiters(t, 1000, func(c *Config) { c.MaxTxnKeys = 1000 }), txnOfPuts(putRequest("l/new", ""))
		for range 3 {
			r.Compare = append(r.Compare, &rpcpb.Compare{Key: []byte("l/"), RangeEnd: []byte("l0"), Result: rpcpb.Compare_GREATER})
		}
		key, _ := identities(t, n, 1)
		for _, want := range []error{nil, errs.ErrResponseGone} {
			if _, err := n.Txn(key, r); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}
