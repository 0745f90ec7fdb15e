package sim

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server/space"
)

// Automatic compaction continues although the leader changes more often than the history is
// compacted, and although a leader is lost. It never removes history that is to be kept.
func TestAutoCompaction(t *testing.T) {
	dir := runDir(t)
	synctest.Test(t, func(t *testing.T) {
		const keep = 10 * time.Second
		s := newShape(rand.New(rand.NewPCG(1, 1)), 3)
		s.autoCompaction = space.Retention{Period: keep}
		c, err := newCluster(1, s, dir)
		if err != nil {
			t.Fatal(err)
		}
		defer c.close()
		if !c.found() || !newUserAdmin(c).setUp() { // with authentication, members need a right to compact, too
			t.Fatal(c.violations)
		}
		type write struct {
			begin, end time.Duration
			rev        int64
		}
		var writes []write
		rng := rand.New(rand.NewPCG(1, 2))
		begun := c.now()
		for i := 0; c.now()-begun < 100*time.Second; i++ {
			switch {
			case i == 600:
				c.member(c.leader().ID()).cut(false)
			case i == 650:
				c.heal()
				if !c.settle() {
					t.Fatal(c.violations)
				}
			case i%30 == 0 && i < 600:
				c.transfer(c.all()[i/30%3])
			}
			_, n, life := c.pick(rng)
			w := write{begin: c.now()}
			if r, err := n.Put(life, &rpcpb.PutRequest{Key: []byte("k")}); err == nil {
				w.end, w.rev = c.now(), r.Header.Revision
				writes = append(writes, w)
			}
			time.Sleep(100 * time.Millisecond)

			now := c.now()
			h, err := n.HashKV(life, 0)
			if err != nil {
				continue // the member is not ready
			}
			for _, w := range writes {
				if w.begin > now-keep && w.rev <= h.CompactRevision {
					t.Fatalf("%v: compacted at revision %d, but revision %d is from %v", now, h.CompactRevision, w.rev, w.end)
				}
				// The history grows for another period until the next compaction. The rest is for
				// elections and members that lag behind.
				if w.end < now-2*keep-8*time.Second && w.rev > h.CompactRevision {
					t.Fatalf("%v: compacted at revision %d, but revision %d is from %v", now, h.CompactRevision, w.rev, w.end)
				}
			}
		}
		if len(c.violations) > 0 {
			t.Error(c.violations)
		}
	})
}
