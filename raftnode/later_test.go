package raftnode

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

// A proposal for later waits for an urgent one. Both are in the same batch, in the order in which
// they were proposed. Without an urgent one, it waits for a tick.
func TestLaterAtLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		synctest.Wait()
		had := len(lead.state().data)
		must.OK(t, lead.node.Propose(&Proposal{Data: []byte("a"), Later: true}))
		must.OK(t, lead.node.Propose(&Proposal{Data: []byte("b"), Later: true}))
		synctest.Wait()
		if got := lead.state().data[had:]; len(got) != 0 {
			t.Fatalf("%q did not wait", got)
		}
		must.OK(t, lead.node.Propose(&Proposal{Data: []byte("c")}))
		synctest.Wait() // no time passes, so there is no tick
		if got := lead.state().data[had:]; !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Fatalf("applied %q", got)
		}
		must.OK(t, lead.node.Propose(&Proposal{Data: []byte("d"), Later: true}))
		time.Sleep(2 * testTick)
		synctest.Wait()
		if got := lead.state().data[had:]; !slices.Equal(got, []string{"a", "b", "c", "d"}) {
			t.Fatalf("applied %q after a tick", got)
		}
	})
}

// A proposal for later that a follower forwards also waits at the leader. Without other traffic, it
// waits for a tick.
func TestLaterAtFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		m := c.members[lead.id%3+1]
		synctest.Wait()
		had := len(lead.state().data)
		after := func() []string { return lead.state().data[had:] }
		must.OK(t, m.node.Propose(&Proposal{Data: []byte("a"), Later: true}))
		must.OK(t, lead.node.Propose(&Proposal{Data: []byte("b")})) // its append gives the follower a turn
		synctest.Wait()
		if got := after(); !slices.Equal(got, []string{"b"}) {
			t.Fatalf("applied %q", got)
		}
		other := c.members[6-lead.id-m.id]
		must.OK(t, other.node.Propose(&Proposal{Data: []byte("c")}))
		synctest.Wait()
		if got := after(); !slices.Equal(got, []string{"b", "a", "c"}) {
			t.Fatalf("applied %q", got)
		}
		must.OK(t, m.node.Propose(&Proposal{Data: []byte("d"), Later: true}))
		time.Sleep(3 * testTick)
		synctest.Wait()
		if got := after(); !slices.Equal(got, []string{"b", "a", "c", "d"}) {
			t.Fatalf("applied %q after ticks", got)
		}
	})
}

// Without a leader, a proposal for later waits like any other. It can be withdrawn.
func TestLaterWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		old := c.leader()
		c.isolate(old.id)
		m := c.leader(old.id)
		c.isolate(m.id)
		c.eventually("no leader", func() bool { return m.node.Status().Leader == 0 })
		withdrawn := &Proposal{Data: []byte("withdrawn"), Later: true}
		must.OK(t, m.node.Propose(withdrawn))
		must.OK(t, m.node.Propose(&Proposal{Data: []byte("kept"), Later: true}))
		m.node.Withdraw(withdrawn)
		time.Sleep(testSecond)
		c.isolate(0)
		c.eventually("applied", func() bool {
			data := m.state().data
			return slices.Contains(data, "kept") && !slices.Contains(data, "withdrawn")
		})
	})
}
