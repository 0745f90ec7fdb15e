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
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
)

// virtually runs a parallel subtest in virtual time.
func virtually(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
}

// alter replaces the content of a file.
func alter(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	must.OK(t, os.WriteFile(path, change(must.Get(os.ReadFile(path))(t)), 0o600))
}

func flipAt(offset int) func([]byte) []byte {
	return func(b []byte) []byte { b[offset] ^= 1; return b }
}

// segments returns the segments of the WAL of member i.
func (c *cluster) segments(i int) []string {
	return must.Get(filepath.Glob(filepath.Join(c.cfgs[i].dir().WALDir(), "*.wal")))(c.t)
}

// harmWAL changes a bit in the first record of member i, which must have stopped.
func (c *cluster) harmWAL(i int) { alter(c.t, c.segments(i)[0], flipAt(512+24)) }

// harmData cuts the data file of member i, which must have stopped.
func (c *cluster) harmData(i int) { must.OK(c.t, os.Truncate(c.cfgs[i].dir().Data(), 9000)) }

// files returns the checksums of the WAL and the data file of member i by their paths, with those of old files.
func (c *cluster) files(i int) map[string]uint32 {
	all, d := map[string]uint32{}, c.cfgs[i].dir()
	for _, pattern := range []string{d.Data(), d.Data() + ".damaged", filepath.Join(d.WALDir(), "*.wal*")} {
		for _, path := range must.Get(filepath.Glob(pattern))(c.t) {
			// Opening the WAL removes a segment that was only prepared.
			if b := must.Get(os.ReadFile(path))(c.t); len(b) == 0 || len(bytes.Trim(b, "\x00")) > 0 {
				all[path] = crc32.ChecksumIEEE(b)
			}
		}
	}
	return all
}

// roles returns the members that member i knows, by their ids.
func (c *cluster) roles(i int) map[uint64]string {
	all := map[uint64]string{}
	for _, m := range c.nodes[i].data.Members().Members() {
		all[uint64(m.ID)] = fmt.Sprint(m.PeerURLs, m.IsLearner, m.AutoPromote, m.IsReplica)
	}
	return all
}

// retire waits until member i has stored its identity, and stops it. It returns its id, and the members.
func (c *cluster) retire(i int) (id uint64, roles map[uint64]string) {
	time.Sleep(2 * c.nodes[i].ElectionTimeout())
	id, roles = c.nodes[i].ID(), c.roles(i)
	c.stop(i)
	return id, roles
}

// returned checks that member i has the place of the member old among the members before, and serves the key k.
func (c *cluster) returned(i int, old uint64, before map[uint64]string) {
	c.t.Helper()
	c.ready(c.nodes[i])
	want := maps.Clone(before)
	want[c.nodes[i].ID()] = before[old]
	delete(want, old)
	c.eventually("the members are as before, with a new id", func() error {
		if got := c.roles(i); !maps.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
	if !c.nodes[i].IsLearner() || c.nodes[i].IsReplica() {
		c.has(i, "k")
	}
}

// stays checks that member i does not open, for a reason with the given text, and that its files and the members
// remain. It reports whether the member has waited.
func (c *cluster) stays(i int, reason string) (waited bool) {
	c.t.Helper()
	witness := slices.IndexFunc(c.nodes, func(n *Node) bool { return n != nil })
	var roles map[uint64]string
	if witness >= 0 {
		roles = c.roles(witness)
	}
	files := c.files(i)
	c.listen(i)
	n, err := Open(within(c.t, 5*time.Second), c.cfgs[i])
	c.cfgs[i].PeerListeners = nil
	if err == nil {
		n.Close()
		c.t.Fatal("the member has opened")
	}
	if !strings.Contains(err.Error(), reason) {
		c.t.Errorf("the error lacks %q: %v", reason, err)
	}
	if now := c.files(i); !maps.Equal(now, files) {
		c.t.Errorf("the files were %v, and are %v", files, now)
	}
	if witness >= 0 && !maps.Equal(c.roles(witness), roles) {
		c.t.Errorf("the members were %v, and are %v", roles, c.roles(witness))
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// written returns a running cluster of n members with the key k.
func written(t *testing.T, n int) *cluster {
	c := newCluster(t, n)
	for i := range c.cfgs {
		c.cfgs[i].SegmentBytes, c.cfgs[i].SnapshotCount, c.cfgs[i].CatchUpEntries = 64<<10, 1<<20, raftnode.NoCatchUp
	}
	c.run().write(0, "k")
	testbed.Applied(t, c.nodes...)
	return c
}

// A member returns after each kind of damage, and keeps its old files.
func TestReturnAfterDamage(t *testing.T) {
	t.Parallel()
	zero := func(b []byte) []byte { clear(b[:min(512, len(b))]); return b }
	for name, harm := range map[string]func(c *cluster){
		"bit in the WAL":    func(c *cluster) { c.harmWAL(2) },
		"header of the WAL": func(c *cluster) { alter(c.t, c.segments(2)[0], zero) },
		"cut WAL":           func(c *cluster) { must.OK(c.t, os.Truncate(c.segments(2)[0], 0)) },
		"end of the WAL": func(c *cluster) {
			alter(c.t, c.segments(2)[0], func(b []byte) []byte { clear(b[1024:]); return b })
		},
		"cut data file":   func(c *cluster) { c.harmData(2) },
		"empty data file": func(c *cluster) { must.OK(c.t, os.Truncate(c.cfgs[2].dir().Data(), 0)) },
		"WAL and data file": func(c *cluster) {
			alter(c.t, c.segments(2)[0], zero)
			c.harmData(2)
		},
		"record of standing": func(c *cluster) { alter(c.t, filepath.Join(c.cfgs[2].dir().Member(), "standing"), flipAt(20)) },
		"data of release 0.5": func(c *cluster) { // whose record has no identity
			must.OK(c.t, os.Remove(filepath.Join(c.cfgs[2].dir().Member(), "standing")))
			c.harmData(2)
		},
	} {
		virtually(t, name, func(t *testing.T) {
			c := written(t, 3)
			put(t, c.nodes[2], "large", strings.Repeat("v", 2000))
			old, before := c.retire(2)
			harm(c)
			files := c.files(2)
			c.start(2)
			c.returned(2, old, before)
			now := c.files(2)
			for path, sum := range files {
				// A data file that is opened may be written to.
				if got, ok := now[path+".damaged"]; !ok || got != sum && strings.HasSuffix(path, ".wal") && name != "end of the WAL" {
					t.Errorf("%s was not kept", path)
				}
			}
			id := c.nodes[2].ID()
			c.stop(2)
			if c.ready(c.start(2)); c.nodes[2].ID() != id {
				t.Error("the member has returned twice")
			}
		})
	}
}

func TestReturnAfterOutdatedDataFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		c.stop(2)
		outdated := must.Get(os.ReadFile(c.cfgs[2].dir().Data()))(t)
		c.cfgs[2].SnapshotCount = 20
		c.ready(c.start(2))
		for i := range 60 {
			put(t, c.nodes[2], fmt.Sprint("k", i), strings.Repeat("v", 10<<10))
		}
		old, before := c.retire(2)
		must.OK(t, os.WriteFile(c.cfgs[2].dir().Data(), outdated, 0o600))
		c.start(2)
		c.returned(2, old, before)
	})
}

// A member returns in its role with all kinds of settings. Each setup returns the index of that member.
func TestReturnWithSettings(t *testing.T) {
	t.Parallel()
	addLearner := func(replica bool) func(t *testing.T) (*cluster, int) {
		return func(t *testing.T) (*cluster, int) {
			c := written(t, 1)
			i := c.newcomer()
			var err error
			if replica {
				_, _, err = c.nodes[0].MemberAddReplica(t.Context(), c.cfgs[i].PeerURLs)
			} else {
				_, _, err = c.nodes[0].MemberAdd(t.Context(), c.cfgs[i].PeerURLs, true)
			}
			must.OK(t, err)
			c.ready(c.start(i))
			return c, i
		}
	}
	for name, setup := range map[string]func(t *testing.T) (*cluster, int){
		"join": func(t *testing.T) (*cluster, int) {
			c := newForming(t, 3)
			c.form(0, 1, 2)
			return c, 1
		},
		"TLS": func(t *testing.T) (*cluster, int) {
			c := newCluster(t, 3)
			c.secure()
			return c.run(), 1
		},
		"separate WAL": func(t *testing.T) (*cluster, int) {
			c := newCluster(t, 3)
			c.cfgs[1].WALDir = t.TempDir()
			return c.run(), 1
		},
		"lists only itself": func(t *testing.T) (*cluster, int) {
			c := newCluster(t, 3)
			c.foundAlone()()
			return c, 0
		},
		"learner": addLearner(false),
		"replica": addLearner(true),
	} {
		virtually(t, name, func(t *testing.T) {
			c, i := setup(t)
			c.write(0, "k")
			old, before := c.retire(i)
			c.harmWAL(i)
			c.start(i)
			c.returned(i, old, before)
		})
	}
}

// A member without any stored address finds its cluster by its callers.
func TestReturnByCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.foundAlone()()
		c.write(0, "k")
		old, before := c.retire(0)
		must.OK(t, os.Remove(filepath.Join(c.cfgs[0].dir().Member(), "standing")))
		c.harmData(0)
		c.start(0)
		c.returned(0, old, before)
	})
}

func TestTwoOfFiveReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 5)
		for _, i := range []int{3, 4} {
			c.retire(i)
			c.harmWAL(i)
		}
		c.form(3, 4)
		c.voters(5)
		c.has(3, "k")
		c.has(4, "k")
		if got := c.roles(0); len(got) != 5 {
			t.Errorf("the members are %v", got)
		}
	})
}

// The member reports its old files, and stops at another damage until they are gone.
func TestSecondDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		old, before := c.retire(2)
		c.harmWAL(2)
		c.start(2)
		c.returned(2, old, before)
		patterns := c.nodes[2].report().DamagedFiles
		old, before = c.retire(2)
		c.harmData(2)
		if c.stays(2, "damaged before") {
			t.Error("the member waits")
		}
		removeOld := func() {
			for _, pattern := range patterns {
				for _, path := range must.Get(filepath.Glob(pattern))(t) {
					must.OK(t, os.Remove(path))
				}
			}
		}
		removeOld()
		c.start(2)
		c.returned(2, old, before)
		removeOld()
		time.Sleep(5 * time.Second)
		if got := c.nodes[2].report().DamagedFiles; len(got) > 0 {
			t.Errorf("the member still reports %v", got)
		}
	})
}

// None of these members returns, or changes its files or the cluster.
func TestNoReturn(t *testing.T) {
	t.Parallel()
	failReads := func(err error) func(c *cluster) {
		return func(c *cluster) {
			plan := new(vfs.Plan)
			plan.Add(vfs.Fault{Op: vfs.OpOpen, Path: "*.wal", Err: err})
			c.cfgs[2].FS = vfs.WithFaults(vfs.OS(), plan)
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
		c.aside(clone)
		c.retire(clone)
		c.harmWAL(clone)
		if c.stays(clone, "stands aside") || c.nodes[2].ID() != old {
			t.Error("the clone waits, or has replaced its original")
		}
	})
}

// If all members are damaged, they wait with their files. When a quorum is repaired, the rest returns.
func TestAllMembersDamaged(t *testing.T) {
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
		c.returned(2, old, before)
	})
}

func TestSingleDamagedMemberExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 1)
		c.retire(0)
		c.harmWAL(0)
		c.cfgs[0].InitialCluster += ",former=http://former:2380"
		if c.stays(0, "coordd snapshot restore") {
			t.Error("the member waits")
		}
	})
}

// One wrong read, and damage of a file that the member can do without, cost it neither its id nor its files.
func TestHarmlessFaults(t *testing.T) {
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
		for _, fault := range []vfs.Fault{
			{Path: "*.wal", Err: syscall.EIO}, {Path: "*.wal", FlipBits: []int64{200}}, {Path: "standing", FlipBits: []int64{200}},
		} {
			plan := new(vfs.Plan)
			fault.Op, fault.Times = vfs.OpRead, 1
			hits := plan.Add(fault)
			c.cfgs[2].FS = vfs.WithFaults(vfs.OS(), plan)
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

// The power fails at each change of a file during a return. The next start completes it, although the flags of the
// member would found a cluster.
func TestPowerCutDuringReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		disk := vfs.NewMem()
		c.cfgs[0].FS, c.cfgs[0].SegmentBytes = disk, 64<<10
		c.foundAlone()()
		c.write(0, "k")
		d := c.cfgs[0].dir()
		for step, cut := 0, true; cut; step++ {
			old, before := c.retire(0)
			c.harmData(0)
			plan, after := new(vfs.Plan), disk
			const changes = vfs.OpCreate | vfs.OpWrite | vfs.OpSync | vfs.OpSyncDir | vfs.OpRename | vfs.OpRemove
			plan.Add(vfs.Fault{Op: changes, After: step, Times: 1, Hook: func(vfs.Op, string) { after = disk.Crash(nil) }})
			plan.Add(vfs.Fault{Op: changes, After: step, Err: syscall.EROFS})
			c.cfgs[0].FS = vfs.WithFaults(disk, plan)
			c.listen(0)
			n, err := c.open(0)
			if cut = err != nil; !cut {
				_ = n.Close() // fails, since the disk does
			}
			disk = after
			c.cfgs[0].FS, c.cfgs[0].PeerListeners = disk, nil
			c.start(0)
			c.returned(0, old, before)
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

// A return continues under another leader, after the first one has made only some of its changes.
func TestReturnUnderAnotherLeader(t *testing.T) {
	t.Parallel()
	for name, members := range map[string]int{"new member added": 4, "old member removed": 3} {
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
			c.cfgs[2].PeerListeners = nil
			c.start(2)
			c.returned(2, old, before)
		})
	}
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
