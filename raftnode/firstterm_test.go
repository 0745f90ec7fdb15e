package raftnode

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// No leader has a term below that of Config.FirstTerm. A founder that comes late deposes nobody, although its own
// first term is higher, and later elections raise the term as usual.
func TestFirstTerm(t *testing.T) {
	for _, preVote := range []bool{true, false} {
		for _, voters := range [][]uint64{{1}, {1, 2, 3}} {
			t.Run(fmt.Sprint(len(voters), " voters, pre-vote ", preVote), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testFirstTerm(t, preVote, voters) })
			})
		}
	}
}

func testFirstTerm(t *testing.T, preVote bool, voters []uint64) {
	c := newTunedCluster(t, func(cfg *Config) {
		id := cfg.ID
		cfg.PreVote = preVote
		cfg.FirstTerm = func() uint64 { return 1000 * id }
	}, voters...)
	defer c.close()
	late := c.members[3]
	if late != nil {
		late.crash(c.rng)
	}
	leader := c.leader()
	term := leader.node.Status().Term
	leader.mu.Lock()
	for _, s := range leader.leaders {
		if s.Leader != 0 && s.Term <= 1000 {
			t.Errorf("member %d has led in term %d", s.Leader, s.Term)
		}
	}
	leader.mu.Unlock()
	if late == nil {
		return
	}
	late.restart()
	time.Sleep(100 * testTick)
	if now := c.leader().node.Status().Term; now != term {
		t.Errorf("the late founder has changed the term from %d to %d", term, now)
	}
	leader.crash(c.rng)
	if now := c.leader().node.Status().Term; now > term+100 {
		t.Errorf("a later election has changed the term from %d to %d", term, now)
	}
}
