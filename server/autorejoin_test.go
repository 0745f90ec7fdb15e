package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A member rejoins after each kind of damage, and keeps its old files.
func TestAutoRejoinAfterDamage(t *testing.T) {
	testenv.SkipLong(t)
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
			c.autoRejoined(2, old, before)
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

func TestAutoRejoinAfterOutdatedDataFile(t *testing.T) {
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
		c.autoRejoined(2, old, before)
	})
}

// A member rejoins in its role with all kinds of settings. Each setup returns the index of that member.
func TestAutoRejoinWithSettings(t *testing.T) {
	testenv.SkipLong(t)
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
			c.autoRejoined(i, old, before)
		})
	}
}

// A member without any stored address finds its cluster by its callers.
func TestAutoRejoinByCallers(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.foundAlone()()
		c.write(0, "k")
		old, before := c.retire(0)
		must.OK(t, os.Remove(filepath.Join(c.cfgs[0].dir().Member(), "standing")))
		c.harmData(0)
		c.start(0)
		c.autoRejoined(0, old, before)
	})
}

func TestTwoOfFiveAutoRejoin(t *testing.T) {
	testenv.SkipLong(t)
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
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		old, before := c.retire(2)
		c.harmWAL(2)
		c.start(2)
		c.autoRejoined(2, old, before)
		time.Sleep(time.Second)
		r := c.nodes[2].report(false)
		var size int64
		for _, pattern := range r.DamagedFiles {
			for _, path := range must.Get(filepath.Glob(pattern))(t) {
				size += must.Get(os.Stat(path))(t).Size()
			}
		}
		if len(r.DamagedFiles) != 3 || size == 0 || r.DamagedBytes != size || !r.DamagedRemovable {
			t.Errorf("the member reports %v with %d bytes, removable: %t", r.DamagedFiles, r.DamagedBytes, r.DamagedRemovable)
		}
		old, before = c.retire(2)
		c.harmData(2)
		if c.stays(2, "damaged before; replace the disk, or run `coordd remove-damaged --data-dir ") {
			t.Error("the member waits")
		}
		removeOld := func() { must.Get(c.oldFiles(2).Remove())(t) }
		removeOld()
		c.start(2)
		c.autoRejoined(2, old, before)
		time.Sleep(time.Second)
		removeOld()
		time.Sleep(5 * time.Second)
		if got := c.nodes[2].report(false).DamagedFiles; len(got) > 0 {
			t.Errorf("the member still reports %v", got)
		}
	})
}

// The old files cannot be removed before the member has caught up, even if an earlier automatic rejoin has left its
// mark.
func TestOldFilesStayUntilCaughtUp(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := written(t, 3)
		old, before := c.retire(2)
		c.harmWAL(2)
		must.OK(t, c.oldFiles(2).Mark())
		c.admit(2)
		c.stop(0)
		c.stop(1)
		c.start(2)
		time.Sleep(10 * time.Second)
		if _, err := c.oldFiles(2).Remove(); !errors.Is(err, datadir.ErrNotCaughtUp) || c.nodes[2].report(false).DamagedRemovable {
			t.Fatalf("the files of a member without data can be removed: %v", err)
		}
		c.start(0)
		c.start(1)
		c.autoRejoined(2, old, before)
		time.Sleep(time.Second)
		if removed := must.Get(c.oldFiles(2).Remove())(t); removed.Files == 0 {
			t.Error("the old files were gone")
		}
	})
}
