package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/wal"
)

// openErr returns the error of Open, which must fail.
func openErr(t *testing.T, cfg Config) string {
	t.Helper()
	n, err := Open(t.Context(), cfg)
	if err == nil {
		n.Close()
		t.Fatal("opened")
	}
	return err.Error()
}

// If the disk fails at any point of the first start, the next start creates the member as if
// nothing had happened.
func TestFoundingCutShort(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for after := range 40 {
			c := newCluster(t, 1)
			plan := new(simfs.Plan)
			hits := plan.Add(simfs.Fault{Op: simfs.OpCreate | simfs.OpWrite | simfs.OpSync | simfs.OpSyncDir | simfs.OpRename | simfs.OpPreallocate, After: after, Err: syscall.ENOSPC})
			c.cfgs[0].FS = simfs.WithFaults(vfs.OS(), plan)
			n, err := Open(t.Context(), c.cfgs[0])
			if err == nil { // far enough; it may still fail later
				n.Close()
			} else if !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("after %d operations: %v", after, err)
			}
			if hits() == 0 {
				return
			}
			plan.Clear()
			c.cfgs[0].PeerListeners = nil
			c.ready(c.start(0))
			put(t, c.nodes[0], "k", "v")
			c.stop(0)
			c.ready(c.start(0))
			if got := get(t, c.nodes[0], "k", false); got != "v" {
				t.Fatalf("after %d operations: %q", after, got)
			}
			c.stop(0)
		}
	})
}

// The first start makes the data directory durable, with all directories above it. So a power cut,
// which removes all names that were not synced, does not remove the WAL.
func TestFoundingSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		disk := simfs.NewMem()
		c.cfgs[0].FS = disk
		c.ready(c.start(0))
		put(t, c.nodes[0], "k", "v")
		if after := disk.Crash(nil); !wal.Exists(after, c.cfgs[0].dir().WALDir()) {
			t.Errorf("after a power cut there is no log in %s", c.cfgs[0].dir().WALDir())
		}
	})
}

// A member stops when its disk fails, with an error that names the file. Acknowledged writes are
// still there after a restart.
func TestDiskFailsWhileRunning(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		plan := new(simfs.Plan)
		c.cfgs[0].FS = simfs.WithFaults(vfs.OS(), plan)
		c.run()
		n := c.nodes[0]
		rev := put(t, n, "k", "acknowledged")
		plan.Add(simfs.Fault{Op: simfs.OpSync, Err: syscall.EIO})
		if _, err := n.Put(within(t, testWait), putRequest("k", "lost")); err == nil {
			t.Error("a write was acknowledged that is not on disk")
		}
		select {
		case <-n.Done():
		case <-within(t, testWait).Done():
			t.Fatal("the member runs on")
		}
		if err := n.Close(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), filepath.Join("member", "wal")) {
			t.Errorf("the member ended with: %v", err)
		}
		plan.Clear()
		c.nodes[0], c.cfgs[0].PeerListeners = nil, nil
		c.ready(c.start(0))
		if got := get(t, c.nodes[0], "k", false); got != "acknowledged" && got != "lost" || c.nodes[0].Revision() < rev {
			t.Errorf("%q at revision %d", got, c.nodes[0].Revision())
		}
	})
}

func TestDataDirectoryInUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		cfg := c.cfgs[0]
		cfg.PeerListeners = nil
		if got := openErr(t, cfg); !strings.Contains(got, "in use by another process") || !strings.Contains(got, cfg.DataDir) {
			t.Error(got)
		}
	})
}

func TestWrongConfiguration(t *testing.T) {
	t.Parallel()
	base := newCluster(t, 1).cfgs[0]
	base.PeerListeners = nil
	for want, change := range map[string]func(*Config){
		"has no name":                         func(c *Config) { c.Name = "" },
		"no data directory":                   func(c *Config) { c.DataDir = "" },
		"at least 5 heartbeats":               func(c *Config) { c.ElectionTicks = 3 },
		"does not name this member \"other\"": func(c *Config) { c.Name = "other" },
		"must have the same URLs":             func(c *Config) { c.PeerURLs = []string{"http://127.0.0.1:9"} },
		"not of the form name=url":            func(c *Config) { c.InitialCluster = "m1" },
		"lists no other member":               func(c *Config) { c.NewCluster = false },
		"cannot create the data directory":    func(c *Config) { c.DataDir = filepath.Join(os.DevNull, "x") },
	} {
		cfg := base
		change(&cfg)
		if got := openErr(t, cfg); !strings.Contains(got, want) || strings.Contains(got, "\n") {
			t.Errorf("error is %q, want one line with %q", got, want)
		}
	}
}

// A data file without its WAL is refused, and so is a WAL without its data file. Both would
// silently lose acknowledged writes.
func TestHalfADataDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, gone := range []string{"wal", "snap/db"} {
			c := newCluster(t, 1).run()
			put(t, c.nodes[0], "k", "v")
			c.stop(0)
			if err := os.RemoveAll(filepath.Join(c.cfgs[0].dir().Member(), gone)); err != nil {
				t.Fatal(err)
			}
			if got := openErr(t, c.cfgs[0]); !strings.Contains(got, c.cfgs[0].DataDir) || !strings.Contains(got, "restore") {
				t.Errorf("without %s: %s", gone, got)
			}
		}
	})
}

// A data file that lacks entries which the WAL has released is refused. Otherwise the member would lose them.
func TestOldDataFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.cfgs[0].SnapshotCount, c.cfgs[0].CatchUpEntries, c.cfgs[0].SegmentBytes = 20, raftnode.NoCatchUp, 64<<10
		c.run()
		c.stop(0)
		file := c.cfgs[0].dir().Data()
		old, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.ready(c.nodes[0])
		for i := range 60 {
			put(t, c.nodes[0], fmt.Sprint("k", i), strings.Repeat("v", 10<<10))
		}
		c.release()
		c.stop(0)
		if err := os.WriteFile(file, old, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := openErr(t, c.cfgs[0]); !strings.Contains(got, "data file "+file+" is too old") {
			t.Error(got)
		}
	})
}
