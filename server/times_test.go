package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/server/space"
)

// A mark is a change that members compare. That must not cause another mark.
func TestIdleClusterWritesNoMarks(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		n := c.leader()
		c.raised(n)
		c.write(0, "k")
		time.Sleep(time.Minute)
		index := n.data.AppliedIndex()
		time.Sleep(time.Minute)
		if now := n.data.AppliedIndex(); now != index {
			t.Errorf("the log has grown from %d to %d", index, now)
		}
	})
}

// The members run for a moment every hour. Only a lone member with enough space doubts its clock.
func TestRetentionAcrossRestarts(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, x := range map[string]struct {
		members, value int
		policy         space.Retention
		compacted      int64
	}{
		"revisions":              {1, 1, space.Retention{Revisions: 2}, 3},
		"a cluster":              {3, 1, space.Retention{Period: 150 * time.Minute}, 3},
		"alone":                  {1, 1, space.Retention{Period: 150 * time.Minute}, -1},
		"alone, short of space":  {1, 1 << 20, space.Retention{Period: 150 * time.Minute}, 3},
		"short of space, longer": {1, 1 << 20, space.Retention{Period: 5 * time.Hour}, -1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, x.members)
				for i := range c.cfgs {
					c.cfgs[i].AutoCompaction, c.cfgs[i].QuotaBytes = x.policy, 7<<20
				}
				for range 4 {
					c.raised(c.run().leader())
					if _, err := c.leader().Put(t.Context(), putRequest("k", strings.Repeat("v", x.value))); err != nil {
						t.Fatal(err)
					}
					c.stopAll()
					time.Sleep(time.Hour)
				}
				c.run()
				time.Sleep(5 * time.Second)
				if got := c.leader().data.CompactedRevision(); got != x.compacted {
					t.Errorf("compacted at %d, want %d", got, x.compacted)
				}
			})
		})
	}
}

// The leader's clock is two hours late, and is then corrected. Its writes must not count as old.
func TestRetentionAfterLeaderWithLateClock(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].AutoCompaction = space.Retention{Period: time.Hour}
		}
		c.cfgs[0].LeaderPriority = 1
		c.cfgs[0].WallClock = func() time.Time { return time.Now().Add(-2 * time.Hour) }
		c.raised(c.run().leader())
		time.Sleep(time.Minute)
		if c.leader() != c.nodes[0] {
			t.Fatal("the preferred member does not lead")
		}
		begin, first := time.Now(), put(t, c.leader(), "k", "good")
		for range 10 {
			time.Sleep(2 * time.Second)
			put(t, c.leader(), "k", "mistake")
		}

		c.stop(0)
		c.cfgs[0].WallClock = time.Now
		c.ready(c.start(0))
		time.Sleep(7 * time.Minute)
		if n := c.leader(); n.data.CompactedRevision() > first {
			t.Errorf("revision %d is %v old and the retention is 1h, but the history is compacted at %d of %d",
				first, time.Since(begin).Round(time.Second), n.data.CompactedRevision(), n.Revision())
		}
	})
}
