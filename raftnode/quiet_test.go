package raftnode

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
)

// Each follower sends one acknowledgement for a commit. It answers the message with the new commit
// index at the tick.
func TestAnswerToCommitWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		c.keepOrder() // a commit index that overtakes its entry is sent again only with the next heartbeat
		lead := c.leader()
		time.Sleep(testSecond)
		synctest.Wait()
		sent := func() (n int) {
			c.set(func() { n = c.sent[raftpb.MsgAppResp] })
			return n
		}
		had, size := sent(), len(lead.state().data)
		for range 10 {
			must.OK(t, lead.node.Propose(&Proposal{Data: []byte("x")}))
			synctest.Wait() // no time passes, so there is no tick
		}
		n := sent() - had
		if n != 20 {
			t.Errorf("%d acknowledgements of 10 commits by two followers", n)
		}
		for _, m := range c.members {
			if n := len(m.state().data) - size; n != 10 {
				t.Errorf("member %d has applied %d of 10 entries", m.id, n)
			}
		}
		time.Sleep(2 * testTick)
		synctest.Wait()
		if after := sent() - had; after == n {
			t.Error("no follower has answered to a commit with the tick")
		}
	})
}

func TestPostpone(t *testing.T) {
	msg := func(typ raftpb.MessageType, to, term, index uint64, reject bool) *raftpb.Message {
		return &raftpb.Message{Type: &typ, To: &to, Term: &term, Index: &index, Reject: &reject}
	}
	var a lastAck
	for i, step := range []struct {
		m        *raftpb.Message
		advanced bool
		keep     bool
	}{
		{msg(raftpb.MsgAppResp, 1, 5, 7, false), true, false}, // new, though the commit index rises as well
		{msg(raftpb.MsgAppResp, 1, 5, 7, false), false, false},
		{msg(raftpb.MsgAppResp, 1, 5, 7, false), true, true},
		{msg(raftpb.MsgAppResp, 1, 5, 6, false), true, true},
		{msg(raftpb.MsgAppResp, 1, 5, 6, true), true, false},
		{msg(raftpb.MsgVoteResp, 1, 5, 6, false), true, false},
		{msg(raftpb.MsgAppResp, 1, 6, 6, false), true, false}, // to a leader of another term
		{msg(raftpb.MsgAppResp, 1, 6, 6, false), true, true},
		{msg(raftpb.MsgAppResp, 2, 6, 6, false), true, false}, // to another one
		{msg(raftpb.MsgAppResp, 2, 6, 8, false), true, false},
	} {
		if kept := a.postpone(step.m, step.advanced); kept != step.keep || kept != (a.postponed == step.m) {
			t.Errorf("step %d: kept is %v", i, kept)
		}
	}
}

// raft holds entries back while too many are not applied. When they are, the loop continues without
// waiting for a tick.
func TestHeldBackEntriesFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		m := c.members[lead.id%3+1]
		must.OK(t, m.stop())
		c.set(func() { c.maxApplying = 2 << 10 })
		m.restart()
		time.Sleep(testSecond)
		synctest.Wait()
		had := len(m.state().data)
		pin := make(chan struct{})
		m.mu.Lock()
		m.pin = pin
		m.mu.Unlock()
		const n = 20
		for range n {
			must.OK(t, lead.node.Propose(&Proposal{Data: []byte(strings.Repeat("x", 1000))}))
			synctest.Wait()
		}
		if got := len(m.state().data) - had; got != 0 {
			t.Fatalf("applied %d entries meanwhile", got)
		}
		m.mu.Lock()
		m.pin = nil
		m.mu.Unlock()
		close(pin)
		synctest.Wait() // no time passes
		if got := len(m.state().data) - had; got != n {
			t.Errorf("applied %d of %d entries", got, n)
		}
	})
}

// A member that has passed the leadership on may repeat its request before it sees the result.
func TestTransferToLeaderSendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		lead := c.leader()
		time.Sleep(testSecond)
		for _, m := range c.members {
			must.OK(t, m.node.TransferLeader(lead.id))
		}
		synctest.Wait()
		c.set(func() {
			if n := c.sent[raftpb.MsgTransferLeader]; n != 0 {
				t.Errorf("%d requests were sent", n)
			}
		})
	})
}
