package server

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Under a light load, a member commits once a second. The only voter does so after 100 ms, since it cannot get
// entries again that its disk loses.
func TestCommitsUnderLightLoad(t *testing.T) {
	const pause = 75 * time.Millisecond // so no put meets a commit
	for _, tc := range []struct{ voters, putsPerCommit int }{{1, 2}, {3, 14}} {
		synctest.Test(t, func(t *testing.T) {
			var commits atomic.Int64
			c := newCluster(t, tc.voters)
			for i := range c.cfgs {
				c.cfgs[i].BeforeApply = nil
			}
			c.cfgs[0].CommitBy = func(write func() error) error {
				commits.Add(1)
				return write()
			}
			n := c.run().nodes[0]
			time.Sleep(2 * time.Second)
			commits.Store(0)
			for range 5 * tc.putsPerCommit {
				put(t, n, "k", "v")
				time.Sleep(pause)
			}
			if got := commits.Load(); got != 5 {
				t.Errorf("%d voters: got %d commits, want 5", tc.voters, got)
			}
			if file, applied := n.data.File().Position().Index, n.data.AppliedIndex(); file != applied {
				t.Errorf("%d voters: the data file has entry %d of %d", tc.voters, file, applied)
			}
		})
	}
}
