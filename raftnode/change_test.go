package raftnode

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/coordd/coordd/internal/test/must"
)

func change(typ raftpb.ConfChangeType, id uint64) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: typ.Enum(), NodeId: &id}
}

// A member that joins gets its configuration with a snapshot, first as a learner and then as a
// voter. A removed member no longer counts for quorums.
func TestMembersChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		defer c.close()
		one := c.members[1]
		c.propose(one, "a")
		for _, id := range []uint64{2, 3} {
			m := c.add(id)
			m.create(Start{})
			m.run(Start{})
			must.OK(t, one.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeAddLearnerNode, id)))
			c.eventually("the learner has caught up", func() bool { return slices.Contains(m.state().data, "a") })
			must.OK(t, one.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeAddNode, id)))
			c.eventually("the learner has a vote", func() bool { return slices.Contains(m.state().conf.GetVoters(), id) })
		}
		c.same()
		st, err := one.node.Progress(context.Background())
		must.OK(t, err)
		if len(st.Progress) != 3 || st.Progress[3].State != tracker.StateReplicate {
			t.Errorf("progress %v", st.Progress)
		}
		c.isolate(2) // two of three are enough
		c.propose(one, "b")
		c.isolate(0)
		must.OK(t, one.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeRemoveNode, 2)))
		c.eventually("removed", func() bool { return !slices.Contains(one.state().conf.GetVoters(), 2) })
		must.OK(t, c.members[2].stop())
		c.propose(one, "c")
		must.OK(t, one.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeRemoveNode, 3)))
		c.eventually("alone", func() bool { return len(one.state().conf.GetVoters()) == 1 })
		must.OK(t, c.members[3].stop())
		c.propose(one, "d")
		if got := one.node.Status(); got.State != raft.StateLeader {
			t.Errorf("status %+v", got)
		}
	})
}

// A leader that removes itself steps down, and the others elect a new one.
func TestLeaderRemovesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		must.OK(t, lead.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeRemoveNode, lead.id)))
		c.eventually("removed", func() bool { return len(lead.state().conf.GetVoters()) == 2 })
		next := c.leader(lead.id)
		c.propose(next, "a")
		if st := lead.node.Status(); st.State == raft.StateLeader {
			t.Errorf("status %+v", st)
		}
		must.OK(t, lead.stop())
	})
}

// A change that would remove the last voter returns an error. raft would panic.
func TestLastVoterStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		defer c.close()
		for _, typ := range []raftpb.ConfChangeType{raftpb.ConfChangeRemoveNode, raftpb.ConfChangeAddLearnerNode} {
			if _, err := c.members[1].node.ApplyConf(change(typ, 1)); err == nil {
				t.Errorf("%v of the last voter was accepted", typ)
			}
		}
		if _, err := c.members[1].node.ApplyConf(change(raftpb.ConfChangeUpdateNode, 1)); err != nil {
			t.Error(err)
		}
		c.propose(c.members[1], "a")
	})
}

// A sole voter restarts with a change of members that is not applied. It becomes the leader as soon
// as it has applied the change.
func TestSoleRestartsWithUnappliedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		defer c.close()
		m := c.members[1]
		m.mu.Lock()
		c.saveEach = 1000
		m.mu.Unlock()
		must.OK(t, m.node.ProposeConf(&Proposal{}, change(raftpb.ConfChangeAddLearnerNode, 2)))
		c.eventually("learner", func() bool { return len(m.state().conf.GetLearners()) == 1 })
		must.OK(t, m.stop())
		begin := time.Now()
		m.restart()
		c.eventually("leads", func() bool { return m.node.Status().State == raft.StateLeader })
		if took := time.Since(begin); took > testTick {
			t.Errorf("took %v", took)
		}
		c.eventually("learner", func() bool { return len(m.state().conf.GetLearners()) == 1 })
	})
}

// A member that missed compacted entries catches up with a snapshot and the entries after it. The
// file is newer than the position that raft asked for.
func TestSnapshotCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		late := c.members[lead.id%3+1]
		c.same()
		must.OK(t, late.stop())
		for i := range 100 {
			c.propose(lead, fmt.Sprint("a", i))
		}
		for _, m := range c.members {
			if m != late {
				m.node.cfg.CatchUpEntries = 0
				must.OK(t, m.node.Compact(m.state().index))
			}
		}
		c.set(func() { c.snapshotTime = 20 * testTick })
		late.restart()
		for i := range 50 { // writes and compactions go on while the snapshot is on its way
			c.propose(lead, fmt.Sprint("b", i))
			must.OK(t, lead.node.Compact(lead.state().index))
			time.Sleep(testTick)
		}
		c.eventually("caught up", func() bool { return slices.Contains(late.state().data, "b49") })
		c.same()
		if len(late.files) == 0 {
			t.Fatal("no snapshot was sent")
		}
		c.set(func() {
			if n := c.sent[raftpb.MsgSnap]; n != 1 {
				t.Errorf("%d snapshots were sent for one member", n)
			}
		})
		// The log begins at the snapshot, so a restart works, too.
		late.crash(nil)
		late.restart()
		c.propose(lead, "c")
		c.same()
	})
}

// A snapshot that was lost is sent again.
func TestSnapshotFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		late := c.members[lead.id%3+1]
		must.OK(t, late.stop())
		c.propose(lead, "a")
		lead.node.cfg.CatchUpEntries = 0
		must.OK(t, lead.node.Compact(lead.state().index))
		c.set(func() { c.drop = 0.5 })
		late.restart()
		c.eventually("caught up", func() bool { return slices.Contains(late.state().data, "a") })
		c.set(func() { c.drop = 0 })
		c.same()
	})
}

// Compact keeps the entries that slow members may need, and those that are not applied. A member
// can restart from the entries that remain.
func TestCompact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		defer c.close()
		m := c.members[1]
		m.node.cfg.CatchUpEntries = 50
		for i := range 300 {
			c.propose(m, fmt.Sprint(i, make([]byte, 300)))
		}
		index := m.state().index
		must.OK(t, m.node.Compact(index+1000)) // beyond what is applied
		first, err := m.node.mem.FirstIndex()
		must.OK(t, err)
		if want := index - 50 + 1; first != want {
			t.Errorf("the log begins at %d, want %d", first, want)
		}
		must.OK(t, m.node.Compact(10)) // long gone
		files, err := m.mem.List("/data/wal")
		must.OK(t, err)
		if len(files) > 5 {
			t.Errorf("the write-ahead log was not released: %v", files)
		}
		must.OK(t, m.stop())
		m.restart()
		c.propose(m, "more")
	})
}
