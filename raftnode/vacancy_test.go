package raftnode

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
)

// followers returns the members other than the leader, by id.
func (c *cluster) followers(leader *member) (all []*member) {
	for id := range uint64(len(c.members)) {
		if m := c.members[id+1]; m != leader {
			all = append(all, m)
		}
	}
	return all
}

// Two voters elect a leader in the next term and before the election timeout, however their turns
// overlap, and also if one of them lacks entries.
func TestVacancyNeverSplits(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 2, 3)
			defer c.close()
			rng, old := rand.New(rand.NewPCG(seed, 0)), c.leader()
			rest, term := c.followers(old), old.node.Status().Term
			c.same()
			if lacking := rng.IntN(4); lacking < len(rest) {
				c.isolate(rest[lacking].id)
				must.OK(t, old.node.Propose(&Proposal{Data: []byte("x")}))
				synctest.Wait()
			}
			c.isolate(old.id)
			c.set(func() { c.rng, c.delay = rand.New(rand.NewPCG(seed, 1)), testTick/4 })
			for _, m := range rest {
				m.node.ReportGone(old.id)
			}
			for begin := time.Now(); time.Since(begin) < 3*testTick; time.Sleep(time.Duration(rng.Int64N(int64(testTick / 16)))) {
				rest[rng.IntN(2)].node.CampaignIfVacant()
			}
			for _, m := range rest {
				if st := m.node.Status(); st.Leader == 0 || st.Leader == old.id || st.Term != term+1 {
					t.Errorf("seed %d: after term %d of member %d: %+v", seed, term, old.id, st)
				}
			}
		})
	}
}

// A wrong report at one follower, and a report about a follower, change neither leader nor term.
func TestWrongReportDisturbsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		leader := c.leader()
		rest, term := c.followers(leader), leader.node.Status().Term
		for range 100 {
			rest[0].node.ReportGone(leader.id)
			rest[1].node.ReportGone(rest[0].id)
			leader.node.ReportGone(leader.id)
			for _, m := range c.members {
				m.node.CampaignIfVacant()
			}
			time.Sleep(testTick / 3)
		}
		if now := c.leader(); now != leader || now.node.Status().Term != term {
			t.Errorf("after term %d of member %d: %+v", term, leader.id, now.node.Status())
		}
	})
}

// If the best candidate fails, the vacancy ends, and the others hold an ordinary election.
func TestVacancyEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3, 4, 5)
		defer c.close()
		old := c.leader()
		c.same()
		rest := c.followers(old)
		best := rest[0]
		c.set(func() { c.cut = func(from, to uint64) bool { return from == old.id || to == old.id || to == best.id } })
		for _, m := range rest {
			m.node.ReportGone(old.id)
		}
		synctest.Wait()
		best.node.CampaignIfVacant()
		synctest.Wait()
		c.set(func() {
			c.cut = func(from, to uint64) bool { return from == old.id || to == old.id || from == best.id || to == best.id }
		})
		c.leader(old.id, best.id)
	})
}

// deferring lets all members defer the entries that begin with 'd', until the returned function is called.
func (c *cluster) deferring() (release func()) {
	c.set(func() { c.waits = func(e *raftpb.Entry) bool { return e.GetData()[0] == 'd' } })
	return func() { c.set(func() { c.waits = nil }) }
}

func TestDeferredProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		leader, release := c.leader(), c.deferring()
		for _, m := range c.members {
			must.OK(t, m.node.Propose(&Proposal{Data: fmt.Appendf(nil, "d%d", m.id)}))
			c.propose(m, fmt.Sprint("overtakes", m.id))
		}
		count := func() int {
			return len(slices.DeleteFunc(leader.state().data, func(d string) bool { return d == "" || d[0] != 'd' }))
		}
		if time.Sleep(testSecond); count() != 0 {
			t.Fatalf("applied %q", leader.state().data)
		}
		release()
		if time.Sleep(testSecond); count() != 3 {
			t.Fatalf("applied %q", leader.state().data)
		}
	})
}

// Beyond maxBatchBytes of deferred proposals, further ones stay in the queue, which has its own bound.
// The next leader appends those, but not the deferred ones: their callers propose them again.
func TestDeferredProposalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 3)
		defer c.close()
		leader, release := c.leader(), c.deferring()
		term, next := leader.node.Status().Term, c.followers(leader)[0]
		props := make([]*Proposal, 4)
		for i := range props {
			props[i] = &Proposal{Data: slices.Repeat([]byte{'d'}, 600<<10)}
			must.OK(t, leader.node.Propose(props[i]))
		}
		time.Sleep(5 * testTick)
		synctest.Wait()
		if waiting, _ := leader.node.Waiting(); waiting != 2 || props[1].Term() != term || props[2].Term() != 0 {
			t.Fatalf("%d proposals wait; the second and third are bound to terms %d and %d", waiting, props[1].Term(), props[2].Term())
		}
		must.OK(t, leader.node.TransferLeader(next.id))
		c.eventually("the transfer", func() bool { return next.node.Status().Transferred })
		release()
		time.Sleep(testSecond)
		if applied := slices.DeleteFunc(next.state().data, func(d string) bool { return d == "" }); len(applied) != 2 || leader.node.Status().Transferred {
			t.Errorf("%d proposals were applied; the old leader has the status %+v", len(applied), leader.node.Status())
		}
	})
}
