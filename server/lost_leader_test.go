package server

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/lease"
)

// After the loss of a leader, the next one continues with the remaining TTLs of the last
// checkpoint. A lease that was renewed after its checkpoint gets its whole TTL.
func TestLeasesOutliveLostLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var clock atomic.Int64 // of all members; it stands still unless the test moves it, so a slow machine changes nothing
		for i := range c.cfgs {
			c.cfgs[i].Clock = func() time.Duration { return time.Duration(clock.Load()) }
		}
		c.run()
		leader := c.leader()
		aged, renewed := grant(t, leader, 100), grant(t, leader, 100)
		for _, id := range []int64{aged, renewed} {
			awaitCheckpoint(t, leader, id, func() { clock.Add(int64(10 * time.Second)) }) // a step of these leases
		}
		if ttl, err := leader.Leases().LeaseRenew(t.Context(), renewed); err != nil || ttl != 100 {
			t.Fatalf("renewal: %d, %v", ttl, err)
		}
		_ = leader.transport.Close() // the member is cut off; it is closed at the end of the test
		for _, n := range c.nodes {
			if n == leader {
				continue
			}
			testbed.Until(t, "another leader", func() bool { l := n.Leader(); return l != 0 && l != leader.ID() })
			for id, want := range map[int64][2]int64{aged: {1, 90}, renewed: {100, 100}} {
				r, err := n.Leases().LeaseTimeToLive(t.Context(), &rpcpb.LeaseTimeToLiveRequest{ID: id})
				if err != nil || r.TTL < want[0] || r.TTL > want[1] {
					t.Errorf("the next leader gives %d s of 100, want %v: %v", r.GetTTL(), want, err)
				}
			}
		}
	})
}

// awaitCheckpoint calls step, which lets a lease age, until n has applied a checkpoint of the
// lease. One step is enough unless the leader changes. Without checkpoints the lease ends.
func awaitCheckpoint(t *testing.T, n *Node, id int64, step func()) {
	t.Helper()
	for {
		next := n.data.Applied().Wait(n.data.AppliedIndex() + 1)
		switch l, ok := n.data.Leases().Get(lease.ID(id)); {
		case !ok:
			t.Fatal("the lease has ended, and no checkpoint has come")
		case l.Remaining != 0:
			return
		}
		step()
		select {
		case <-next:
		case <-time.After(2 * lease.PollInterval): // the expirer has looked once, at the least
		}
	}
}

// Writes through the other members that are running when the leader is lost succeed, and are
// applied exactly once.
func TestWritesOutliveLostLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		old := c.leader()
		var writers sync.WaitGroup
		var written atomic.Int64
		enough := make(chan struct{}) // closed when the writes are in full swing
		for i, n := range c.nodes {
			if n == old {
				continue
			}
			for w := range 8 {
				writers.Go(func() {
					for k, after := 0, 0; after < 3; k++ {
						if n.Leader() != old.ID() && n.Leader() != 0 {
							after++
						}
						key := fmt.Sprintf("%d/%d/%d", i, w, k)
						if _, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: []byte(key)}); err != nil {
							t.Errorf("put %s: %v", key, err)
							return
						}
						if written.Add(1) == 20 {
							close(enough)
						}
					}
				})
			}
		}
		select {
		case <-enough:
		case <-time.After(testWait):
			t.Fatal("no writes")
		}
		_ = old.transport.Close() // the member is cut off; it is closed at the end of the test
		writers.Wait()
		for _, n := range c.nodes {
			if n == old {
				continue
			}
			keys := int64(0)
			_, err := n.Range(t.Context(), &rpcpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, func(row []byte) error {
				kv := &kvpb.KeyValue{}
				err := kv.UnmarshalVT(row)
				if keys++; kv.Version != 1 {
					t.Errorf("%s was written %d times", kv.Key, kv.Version)
				}
				return err
			})
			if err != nil || keys != written.Load() {
				t.Errorf("%d keys of %d writes: %v", keys, written.Load(), err)
			}
		}
	})
}
