package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The power fails at each change of a file during an automatic rejoin. The next start completes it, although the flags
// of the member would found a cluster.
func TestPowerCutDuringAutoRejoin(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		disk := simfs.NewMem()
		c.cfgs[0].FS, c.cfgs[0].SegmentBytes = disk, 64<<10
		c.foundAlone()()
		c.write(0, "k")
		d := c.cfgs[0].dir()
		for step, cut := 0, true; cut; step++ {
			old, before := c.retire(0)
			c.harmData(0)
			plan, after := new(simfs.Plan), disk
			const changes = simfs.OpCreate | simfs.OpWrite | simfs.OpSync | simfs.OpSyncDir | simfs.OpRename | simfs.OpRemove
			plan.Add(simfs.Fault{Op: changes, After: step, Times: 1, Hook: func(simfs.Op, string) { after = disk.Crash(nil) }})
			plan.Add(simfs.Fault{Op: changes, After: step, Err: syscall.EROFS})
			c.cfgs[0].FS = simfs.WithFaults(disk, plan)
			c.listen(0)
			n, err := c.open(0)
			if cut = err != nil; !cut {
				_ = n.Close() // fails, since the disk does
			}
			disk = after
			c.cfgs[0].FS, c.cfgs[0].PeerListeners = disk, nil
			c.start(0)
			c.autoRejoined(0, old, before)
			if info := must.Get(os.Stat(d.Data() + ".damaged"))(t); info.Size() != 9000 {
				t.Fatalf("after step %d, the old data file has %d bytes", step, info.Size())
			}
			for _, path := range must.Get(filepath.Glob(filepath.Join(d.Snap(), "*.damaged")))(t) {
				must.OK(t, os.Remove(path))
			}
			must.Get(disk.Stat(filepath.Join(d.WALDir(), "0000000000000001.wal.damaged")))(t)
			for _, dir := range []string{d.WALDir(), d.Member()} {
				for _, name := range must.Get(disk.List(dir))(t) {
					if strings.HasSuffix(name, ".damaged") {
						must.OK(t, disk.Remove(filepath.Join(dir, name)))
					}
				}
				must.OK(t, disk.SyncDir(dir))
			}
		}
	})
}

// An automatic rejoin continues under another leader, after the first one has made only some of its changes. It also
// continues if the files are intact again, since the cluster may have removed the old id.
func TestAutoRejoinUnderAnotherLeader(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, members := range map[string]int{
		"new member added": 4, "old member removed": 3, "new member added, files intact": 4, "old member removed, files intact": 3,
	} {
		virtually(t, name, func(t *testing.T) {
			c := written(t, 3)
			old, before := c.retire(2)
			c.harmWAL(2)
			first := slices.Index(c.nodes, c.leader())
			halfway := func() bool {
				roles := c.roles(first)
				return len(roles) == members && strings.Contains(fmt.Sprint(roles), "returning")
			}
			ctx, cancel := context.WithCancel(within(t, testWait))
			go func() {
				defer cancel()
				for ctx.Err() == nil && !halfway() {
					time.Sleep(time.Millisecond)
				}
			}()
			c.listen(2)
			_, err := Open(ctx, c.cfgs[2])
			if time.Sleep(time.Second); err == nil || !halfway() {
				t.Fatalf("the return was not interrupted: %v, %v", err, c.roles(first))
			}
			must.OK(t, c.nodes[first].MoveLeader(t.Context(), c.nodes[1-first].ID()))
			if strings.HasSuffix(name, "intact") {
				c.harmWAL(2) // changes the bit back
			}
			c.cfgs[2].PeerListeners = nil
			c.start(2)
			c.autoRejoined(2, old, before)
		})
	}
}
