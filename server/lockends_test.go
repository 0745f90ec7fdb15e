package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/server/lock"
)

// A member ends its Hold streams when its disk hangs, and when it needs a repair. Their locks are still held after it
// has recovered.
func TestLockOutlastsFaultOfItsMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, fault := range map[string]func(t *testing.T, n *Node, disk *stuckDisk){
		"hanging disk": func(_ *testing.T, _ *Node, disk *stuckDisk) { disk.stick("WAL") },
		"repair":       func(t *testing.T, n *Node, _ *stuckDisk) { diverge(t, n, "k", "wrong") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, disks := stuckCluster(t)
				leader := c.leader()
				i := (slices.Index(c.nodes, leader) + 1) % 3
				n := c.nodes[i]
				locks := lock.New(lock.Options{Store: n, Leases: n.Leases(), Hub: n.Hub()})
				defer locks.Close()
				lease := must.Get(leader.Leases().LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{TTL: 3600}))(t)
				news, ended := make(chan *coorddpb.HoldResponse, 100), make(chan error, 1)
				go func() {
					ended <- locks.Hold(t.Context(), lock.Connection{}, &coorddpb.HoldRequest{Name: []byte("l"), Lease: lease.ID},
						func(m *coorddpb.HoldResponse) error { news <- m; return nil })
				}()
				key := (<-news).Key
				for leader.checker.Agreed() == 0 {
					time.Sleep(100 * time.Millisecond)
				}
				fault(t, n, &disks[i])
				for len(ended) == 0 && n.Health().Withdrawn() == "" {
					_, _ = leader.Put(within(t, 100*time.Millisecond), putRequest("l", "v")) // the member needs writes to notice
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(time.Second)
				disks[i].free()
				if err := <-ended; err == nil {
					t.Error("the stream has ended without an error")
				}
				c.eventually("equal members", c.sameRows)
				time.Sleep(2 * time.Second)
				if res := must.Get(leader.Range(t.Context(), &rpcpb.RangeRequest{Key: key, CountOnly: true}, nil))(t); res.Count != 1 {
					t.Error("the lock was released")
				}
			})
		})
	}
}
