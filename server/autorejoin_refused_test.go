package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// None of these members rejoins, or changes its files or the cluster.
func TestNoAutoRejoin(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	failReads := func(err error) func(c *cluster) {
		return func(c *cluster) {
			plan := new(simfs.Plan)
			plan.Add(simfs.Fault{Op: simfs.OpOpen, Path: "*.wal", Err: err})
			c.cfgs[2].FS = simfs.WithFaults(vfs.OS(), plan)
		}
	}
	for name, x := range map[string]struct {
		prepare func(c *cluster) // member 2 has stopped
		reason  string
		waits   bool
	}{
		"turned off":        {func(c *cluster) { c.harmWAL(2); c.cfgs[2].KeepDamagedMember = true }, "--keep-damaged-member", false},
		"forced":            {func(c *cluster) { c.harmWAL(2); c.cfgs[2].ForceNewCluster = true }, "--force-new-cluster", false},
		"missing data file": {func(c *cluster) { must.OK(c.t, os.Remove(c.cfgs[2].dir().Data())) }, "is missing", false},
		"missing volume":    {func(c *cluster) { c.cfgs[2].WALDir = c.t.TempDir() }, "there is no WAL", false},
		"missing segment":   {func(c *cluster) { must.OK(c.t, os.Remove(c.segments(2)[1])) }, "is missing", false},
		"foreign WAL": {func(c *cluster) {
			c.retire(1)
			c.cfgs[2].WALDir = c.cfgs[1].dir().WALDir()
		}, "does not belong", false},
		"permission": {failReads(fs.ErrPermission), "permission denied", false},
		"full disk":  {failReads(syscall.ENOSPC), "no space", false},
		"newer format": {func(c *cluster) {
			alter(c.t, c.segments(2)[0], func(b []byte) []byte {
				b[8]++
				binary.LittleEndian.PutUint32(b[104:], crc32.Checksum(b[:104], crc32.MakeTable(crc32.Castagnoli)))
				return b
			})
		}, "format version", false},
		"removed": {func(c *cluster) {
			c.harmWAL(2)
			c.removeAt(2)
		}, "permanently removed", false},
		"removed after its first request": {func(c *cluster) {
			c.harmWAL(2)
			c.cfgs[2].PeerListeners = []net.Listener{} // so the leader cannot reach it
			c.stays(2, "cannot be reached")
			c.removeAt(2)
		}, "permanently removed", false},
		"no quorum": {func(c *cluster) { c.harmWAL(2); c.stop(1) }, "last copy", true},
		"others founded anew": {func(c *cluster) {
			c.harmWAL(2)
			c.stopAll()
			for i := range 2 {
				c.wipe(i)
				c.cfgs[i].PeerListeners = nil
				c.start(i)
			}
			c.write(0, "new")
		}, "another cluster with the same ids", true},
	} {
		virtually(t, name, func(t *testing.T) {
			c := written(t, 3)
			for len(c.segments(2)) < 4 {
				put(t, c.nodes[2], "large", strings.Repeat("v", 10<<10))
			}
			c.retire(2)
			c.leader()
			x.prepare(c)
			if waited := c.stays(2, x.reason); waited != x.waits {
				t.Errorf("the member waits: %t", waited)
			}
		})
	}
}

// removeAt removes the member with the address of member i.
func (c *cluster) removeAt(i int) {
	members := must.Get(c.nodes[0].MemberList(c.t.Context(), false))(c.t)
	m := members[slices.IndexFunc(members, func(m *rpcpb.Member) bool { return slices.Equal(m.PeerURLs, c.cfgs[i].PeerURLs) })]
	c.eventually("remove", func() error {
		_, err := c.nodes[0].MemberRemove(c.t.Context(), m.ID)
		return err
	})
}

// A damaged clone never takes the place of its original, whether that runs or not.
func TestDamagedCloneStays(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		old, _ := c.retire(2)
		clone := c.newcomer()
		must.OK(t, os.CopyFS(c.cfgs[clone].DataDir, os.DirFS(c.cfgs[2].DataDir)))
		sound := must.Get(os.ReadFile(c.segments(clone)[0]))(t)
		c.harmWAL(clone)
		c.stays(clone, "cannot be reached")
		c.ready(c.start(2))
		c.stays(clone, "belongs to cluster")

		must.OK(t, os.WriteFile(c.segments(clone)[0], sound, 0o600))
		c.start(clone)
		c.quarantined(clone)
		c.retire(clone)
		c.harmWAL(clone)
		if c.stays(clone, "stands aside") || c.nodes[2].ID() != old {
			t.Error("the clone waits, or has replaced its original")
		}
	})
}

// If all members are damaged, they wait with their files. When a quorum is repaired, the rest rejoins.
func TestAllMembersDamaged(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		c.form(0, 1, 2)
		c.write(0, "k")
		old, before := c.retire(2)
		c.stopAll()
		failed := make(chan error)
		var files []map[string]uint32
		for i := range c.cfgs {
			c.harmWAL(i)
			files = append(files, c.files(i))
			c.cfgs[i].PeerListeners = nil
			c.listen(i)
			go func(cfg Config) {
				_, err := Open(within(t, 10*time.Second), cfg)
				failed <- err
			}(c.cfgs[i])
		}
		for range c.cfgs {
			if err := <-failed; !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("a member has not waited: %v", err)
			}
		}
		for i := range c.cfgs {
			if c.cfgs[i].PeerListeners = nil; !maps.Equal(c.files(i), files[i]) {
				t.Errorf("the files of m%d have changed", i+1)
			}
		}
		c.harmWAL(0) // changes the bit back
		c.harmWAL(1)
		c.form(0, 1, 2)
		c.autoRejoined(2, old, before)
	})
}

func TestSingleDamagedMemberExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 1)
		c.retire(0)
		c.harmWAL(0)
		c.cfgs[0].InitialCluster += ",former=http://former:2380"
		if c.stays(0, "coordd rebuild") {
			t.Error("the member waits")
		}
	})
}

// One wrong read, and damage of a file that the member can do without, cost it neither its id nor its files.
func TestHarmlessFaults(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		id, _ := c.retire(2)
		restart := func(after string) {
			t.Helper()
			if c.ready(c.start(2)); c.nodes[2].ID() != id {
				t.Fatalf("the member has a new id after %s", after)
			}
			c.stop(2)
		}
		for _, fault := range []simfs.Fault{
			{Path: "*.wal", Err: syscall.EIO}, {Path: "*.wal", FlipBits: []int64{200}}, {Path: "standing", FlipBits: []int64{200}},
		} {
			plan := new(simfs.Plan)
			fault.Op, fault.Times = simfs.OpRead, 1
			hits := plan.Add(fault)
			c.cfgs[2].FS = simfs.WithFaults(vfs.OS(), plan)
			if restart(fmt.Sprint(fault)); hits() != 1 {
				t.Errorf("%v has not happened", fault)
			}
		}
		d := c.cfgs[2].dir()
		pairs := []string{filepath.Join(d.Member(), "pair"), filepath.Join(d.WALDir(), "pair")}
		for name, change := range map[string]func([]byte) []byte{
			"a changed letter": func(b []byte) []byte { b[3] = 'A' + b[3]%2; return b },
			"a changed bit":    func(b []byte) []byte { b[3] ^= 0x80; return b },
			"zeros":            func(b []byte) []byte { clear(b); return b },
			"a cut":            func(b []byte) []byte { return nil },
		} {
			for _, path := range pairs {
				alter(t, path, change)
				restart(name)
				if !bytes.Equal(must.Get(os.ReadFile(pairs[0]))(t), must.Get(os.ReadFile(pairs[1]))(t)) {
					t.Errorf("%s is not repaired after %s", path, name)
				}
			}
		}
	})
}

// The check of a stopped member finds a WAL that has lost its end, although that looks like a torn write.
func TestCheckFindsLostEndOfWAL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 1)
		c.stop(0)
		for _, lost := range []bool{false, true} {
			if _, _, err := c.cfgs[0].dir().CheckWAL(); (err != nil) != lost {
				t.Errorf("the end is lost: %t, error: %v", lost, err)
			}
			alter(t, c.segments(0)[0], func(b []byte) []byte { clear(b[512:]); return b })
		}
	})
}
