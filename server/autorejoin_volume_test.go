package server

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// overOldCopy returns a cluster whose stopped member 2 has its WAL or its data directory on a volume, with an old copy
// below the mount point. Each call of toggle unmounts or mounts that volume.
func overOldCopy(t *testing.T, ofWAL bool) (c *cluster, toggle func()) {
	c = newCluster(t, 3)
	c.cfgs[2].WALDir, c.cfgs[2].SegmentBytes, c.cfgs[2].SnapshotCount = t.TempDir(), 64<<10, 20
	c.cfgs[2].CatchUpEntries = 1
	c.run().write(0, "k")
	c.retire(2)
	point, hidden := c.cfgs[2].DataDir, filepath.Join(t.TempDir(), "hidden")
	if ofWAL {
		point = c.cfgs[2].WALDir
	}
	must.OK(t, os.CopyFS(hidden, os.DirFS(point)))
	c.ready(c.start(2))
	for range 60 {
		put(t, c.nodes[2], "large", strings.Repeat("v", 10<<10))
	}
	c.retire(2)
	return c, func() {
		must.OK(t, os.Rename(point, hidden+".tmp"))
		must.OK(t, os.Rename(hidden, point))
		must.OK(t, os.Rename(hidden+".tmp", hidden))
	}
}

// A member serves after each change of its mounts, under an id that has never run before.
func TestVolumeComesAndGoes(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, ofWAL := range map[string]bool{"WAL": true, "data directory": false} {
		virtually(t, name, func(t *testing.T) {
			c, toggle := overOldCopy(t, ofWAL)
			c.ready(c.start(2))
			used := map[uint64]bool{}
			for round := range 4 {
				old, before := c.retire(2)
				used[old] = true
				if round == 3 { // the record of the rejoin does not depend on the old files
					must.Get(c.oldFiles(2).Remove())(t)
				}
				toggle()
				c.start(2)
				if c.autoRejoined(2, old, before); used[c.nodes[2].ID()] {
					t.Fatalf("the member runs with a former id in round %d", round)
				}
			}
			id, _ := c.retire(2)
			if c.ready(c.start(2)); c.nodes[2].ID() != id {
				t.Error("the member has a new id, although its mounts have not changed")
			}
		})
	}
}

// The volume of the WAL appears at each stage of the rejoin that its absence has caused.
func TestVolumeAppearsDuringAutoRejoin(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	interrupt := func(op simfs.Op, path string, after int) func(c *cluster) {
		return func(c *cluster) {
			plan, cfg := new(simfs.Plan), &c.cfgs[2]
			plan.Add(simfs.Fault{Op: op, Path: path, After: after, Err: syscall.EROFS})
			cfg.FS = simfs.WithFaults(vfs.OS(), plan)
			c.listen(2)
			if _, err := c.open(2); err == nil || !strings.Contains(err.Error(), syscall.EROFS.Error()) {
				c.t.Fatalf("the return was not interrupted: %v", err)
			}
			cfg.FS, cfg.PeerListeners = nil, nil
		}
	}
	for name, begin := range map[string]func(c *cluster){
		"admission not stored": interrupt(simfs.OpCreate, "returning.tmp", 1),
		"renaming not stored":  interrupt(simfs.OpCreate, "returning.tmp", 2),
		"no new WAL":           interrupt(simfs.OpCreate, "pair", 0),
		"return not recorded":  interrupt(simfs.OpCreate, "returned.tmp", 0),
		"not caught up":        func(c *cluster) { c.admit(2) },
		"pair is damaged": func(c *cluster) {
			c.ready(c.start(2))
			c.retire(2)
			must.OK(c.t, os.Truncate(filepath.Join(c.cfgs[2].dir().Member(), "pair"), 0))
		},
	} {
		virtually(t, name, func(t *testing.T) {
			c, toggle := overOldCopy(t, true)
			c.ready(c.start(2))
			old, before := c.retire(2)
			toggle()
			begin(c)
			toggle()
			time.Sleep(time.Second)
			c.start(2)
			c.autoRejoined(2, old, before)
		})
	}
}

// After an automatic rejoin, the WAL of another member is still refused.
func TestForeignWALAfterAutoRejoin(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		for _, i := range []int{1, 2} {
			old, before := c.retire(i)
			c.harmWAL(i)
			c.start(i)
			c.autoRejoined(i, old, before)
		}
		c.retire(1)
		c.stop(2)
		c.cfgs[2].WALDir = c.cfgs[1].dir().WALDir()
		if c.stays(2, "does not belong") {
			t.Error("the member waits")
		}
	})
}
