package raftnode

import (
	"slices"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
)

// A leader accepts forwarded proposals only if they are bound to its own term. The caller may have
// proposed others again.
func TestProposalOfAnotherTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		from, now := lead.id%3+1, lead.node.Status().Term
		for data, term := range map[string]uint64{"old": now - 1, "present": now, "next": now + 1} {
			lead.node.Step([]*raftpb.Message{{Type: raftpb.MsgProp.Enum(), From: &from, To: &lead.id, Term: &term,
				Entries: []*raftpb.Entry{{Data: []byte(data)}}}})
		}
		c.propose(lead, "last")
		for data, want := range map[string]bool{"old": false, "present": true, "next": false} {
			if got := slices.Contains(lead.state().data, data); got != want {
				t.Errorf("the proposal of the %s term is applied: %v", data, got)
			}
		}
	})
}

// A proposal is bound to a term when it leaves the queue. From then on it does not hold its data,
// since the caller keeps it until it has a result.
func TestProposalIsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		old := c.leader()
		m := c.members[old.id%3+1]
		term := old.node.Status().Term
		c.set(func() { c.cut = func(_, _ uint64) bool { return true } })
		lost := &Proposal{Data: []byte("lost")} // forwarded to a leader that does not get it
		must.OK(t, m.node.Propose(lost))
		synctest.Wait()
		if lost.Term() != term || lost.Data != nil {
			t.Errorf("bound to term %d with %d bytes, want term %d", lost.Term(), len(lost.Data), term)
		}
		c.eventually("no leader", func() bool { return m.node.Status().Leader == 0 })
		waiting := &Proposal{Data: []byte("waiting")}
		must.OK(t, m.node.Propose(waiting))
		synctest.Wait()
		if waiting.Term() != 0 {
			t.Errorf("bound to term %d without a leader", waiting.Term())
		}
		c.isolate(old.id)
		next := c.leader(old.id)
		c.eventually("applied", func() bool { return slices.Contains(m.state().data, "waiting") })
		if want := next.node.Status().Term; waiting.Term() != want {
			t.Errorf("bound to term %d, want %d", waiting.Term(), want)
		}
		if slices.Contains(m.state().data, "lost") {
			t.Error("the Node has repeated a proposal")
		}
	})
}
