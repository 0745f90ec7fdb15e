package raftnode

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/simfs"
)

// A follower acknowledges an entry only when it is on its disk.
func TestAcknowledgementWaitsForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		m := c.members[lead.id%3+1]
		c.propose(lead, "a")
		c.same()

		stored, disk := m.state().index, make(chan struct{})
		var acknowledged atomic.Bool
		c.set(func() {
			c.observe = func(msg *raftpb.Message) {
				if msg.GetType() == raftpb.MsgAppResp && msg.GetFrom() == m.id && !msg.GetReject() && msg.GetIndex() > stored {
					acknowledged.Store(true)
				}
			}
		})
		m.plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) { <-disk }})
		c.propose(lead, "b")
		time.Sleep(3 * testTick)
		if acknowledged.Load() {
			t.Error("the entry was acknowledged while its flush was hanging")
		}
		close(disk)
		c.eventually("the acknowledgement", acknowledged.Load)
	})
}
