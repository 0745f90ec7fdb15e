package server

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/lease"
)

// renewAndWait renews a lease at the leader, and returns just before it has the given age.
func renewAndWait(t *testing.T, leader *Node, id int64, age time.Duration) {
	t.Helper()
	old := time.After(age - time.Microsecond)
	_, err := leader.Leases().LeaseRenew(t.Context(), id)
	must.OK(t, err)
	<-old
}

// implicitLease puts the key k with a TTL, and returns its lease.
func implicitLease(t *testing.T, n *Node, ttl int64) int64 {
	t.Helper()
	_, err := n.Put(t.Context(), &rpcpb.PutRequest{Key: []byte("k"), TtlSeconds: ttl})
	must.OK(t, err)
	return int64(n.data.Leases().List()[0].ID)
}

// A lease ends, and its id is granted again, just before the leader's entry about the old lease.
func TestNewLeaseWithOldIDKeepsItsTime(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, x := range map[string]struct {
		ttl      int64
		age      time.Duration
		implicit bool
	}{
		"expiry":         {ttl: 2, age: 2 * time.Second},
		"checkpoint":     {ttl: 20, age: 10 * time.Second},
		"key with a TTL": {ttl: 2, age: 2 * time.Second, implicit: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3).run()
			leader, end := c.leader(), new(requestpb.InternalRaftRequest)
			var id int64
			if x.implicit {
				id = implicitLease(t, leader, x.ttl)
				end.DeleteRange = &rpcpb.DeleteRangeRequest{Key: []byte("k")}
			} else {
				id = grant(t, leader, x.ttl)
				end.LeaseRevoke = &rpcpb.LeaseRevokeRequest{ID: id}
			}
			<-time.After(123 * time.Millisecond) // between two ticks
			renewAndWait(t, leader, id, x.age)
			for _, r := range []*requestpb.InternalRaftRequest{end, {LeaseGrant: &rpcpb.LeaseGrantRequest{ID: id, TTL: 600}}} {
				_, err := leader.proposer.Enqueue(t.Context(), r, true) // waits for the next proposal
				must.OK(t, err)
			}
			<-time.After(time.Second)
			c.stop(0)
			c.ready(c.start(0))
			for i, n := range c.nodes {
				if l, _ := n.data.Leases().Get(lease.ID(id)); l.Left() < 590 {
					t.Errorf("%s: member %d has %+v", name, i, l)
				}
			}
		})
	}
}

// Grants in the log would postpone the expiry of a key with a TTL.
func TestGrantOfImplicitLeaseNeedsNoEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t, 1).run().nodes[0]
		r := &rpcpb.LeaseGrantRequest{ID: implicitLease(t, n, 60), TTL: 60}
		before := n.data.AppliedIndex()
		for range 20 {
			if _, err := n.Leases().LeaseGrant(t.Context(), r); !errors.Is(err, errs.ErrLeaseExist) {
				t.Fatal(err)
			}
		}
		if entries := n.data.AppliedIndex() - before; entries >= 20 {
			t.Errorf("%d entries", entries)
		}
	})
}

// The leader changes at the worst time, just before the lease of a dead holder would expire.
func TestChangeOfLeaderDelaysLockByOneTTL(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	const ttl = 3 * time.Second
	for _, how := range []string{"handover", "quick election", "silent leader", "ordinary election"} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			for i := range c.cfgs {
				c.cfgs[i].Tick, c.cfgs[i].BeforeApply = 100*time.Millisecond, nil // the defaults
				c.cfgs[i].KeepSlowLeader = how == "ordinary election"
			}
			old := c.run().leader()
			other := c.nodes[(slices.Index(c.nodes, old)+1)%3]
			id := grant(t, old, int64(ttl.Seconds()))
			key := fmt.Sprintf("lock/%x", id)
			_, err := old.Put(t.Context(), &rpcpb.PutRequest{Key: []byte(key), Value: []byte("held"), Lease: id})
			must.OK(t, err)
			renewAndWait(t, old, id, ttl-50*time.Millisecond)

			begin, limit := time.Now(), ttl+time.Second
			switch how {
			case "handover":
				must.OK(t, old.MoveLeader(t.Context(), other.ID()))
			case "quick election":
				_ = old.transport.Close() // its port refuses connections
			case "silent leader":
				c.bed.Cut(old.cfg.Name)
			default:
				c.bed.Cut(old.cfg.Name)
				testbed.Until(t, "another leader", func() bool { l := other.Leader(); return l != 0 && l != old.ID() })
				limit = time.Since(begin) + ttl + time.Second/2 // nobody could renew without a leader
			}
			for get(t, other, key, true) != "" && time.Since(begin) <= limit {
				<-time.After(10 * time.Millisecond)
			}
			added := time.Since(begin)
			if t.Logf("%s: the lock is free after %v", how, added); added < ttl || added > limit {
				t.Errorf("want %v to %v", ttl, limit)
			}
		})
	}
}
