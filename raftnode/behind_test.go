package raftnode

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
)

// A follower returns without entries that the leader counts as stored there. It catches up, also if its log has
// entries of an earlier leader in their place.
func TestOldCopyCatchesUp(t *testing.T) {
	for _, tail := range []uint64{0, 20} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 2, 3)
			defer c.close()
			lead := c.leader()
			m := c.members[lead.id%3+1]
			c.propose(lead, "a")
			c.same()
			must.OK(t, m.stop())

			start := Bootstrap([]uint64{1, 2, 3})
			m.mem = simfs.NewMem()
			m.create(start)
			for i := range tail {
				start.Entries = append(start.Entries, &raftpb.Entry{Index: new(start.Index + 1 + i), Term: &start.Term, Data: []byte("uncommitted")})
			}
			must.OK(t, m.log.Append(start.HardState, start.Entries, true))
			m.mu.Lock()
			m.durable = image{index: start.Applied, term: start.Term, conf: start.ConfState}
			m.now = m.durable.clone()
			m.mu.Unlock()
			m.run(start)
			must.OK(t, lead.node.Propose(&Proposal{Data: []byte("b")}))
			time.Sleep(100 * testTick)
			if got := slices.DeleteFunc(m.state().data, func(s string) bool { return s == "" }); !slices.Equal(got, []string{"a", "b"}) {
				t.Errorf("with %d other entries, the member has applied %q", tail, got)
			}
		})
	}
}
