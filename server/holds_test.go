package server

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
)

// With the default settings, a member that was down gets entries from disk. Held segments disturb neither a
// defragmentation, nor a restart, nor the offline check of the WAL.
func TestMemberCatchesUpFromHeldSegments(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].SegmentBytes = 1 << 20
		}
		c.run()
		value := strings.Repeat("v", 512<<10)
		for i := range 4 {
			put(t, c.leader(), fmt.Sprint("before", i), value)
		}
		wantSame(t, c.leader(), c.nodes[2])
		c.stop(2)
		time.Sleep(3 * time.Second)
		for i := range 70 {
			put(t, c.leader(), fmt.Sprint("k", i), value)
			time.Sleep(20 * time.Millisecond)
		}
		metrics := []*prometheus.Registry{prometheus.NewRegistry(), prometheus.NewRegistry()}
		for i, reg := range metrics {
			if err := c.nodes[i].Defragment(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.stop(i)
			if _, _, err := c.cfgs[i].dir().CheckWAL(); err != nil {
				t.Error(err)
			}
			c.cfgs[i].Registerer = reg
			c.ready(c.start(i))
			if held := gathered(t, reg, "coordd_wal_held_bytes"); held < 4<<20 {
				t.Errorf("member %d holds %v bytes", i, held)
			}
		}
		time.Sleep(3 * time.Second)
		leader, reg := c.leader(), metrics[0]
		if leader == c.nodes[1] {
			reg = metrics[1]
		}
		if behind := gathered(t, reg, "coordd_follower_behind_bytes"); behind < 35<<20 {
			t.Errorf("the followers are %v bytes behind: %+v", behind, leader.raft.Followers())
		}
		if holds := leader.report(false).Holds; len(holds) != 1 || holds[0].HeldBytes < 35<<20 || holds[0].NeedsSnapshot {
			t.Errorf("the leader reports %v", holds)
		}
		late := c.start(2)
		c.ready(late)
		wantSame(t, leader, late)
		if at := late.data.ReplacedAt(); at != 0 {
			t.Errorf("the member has installed a snapshot at entry %d", at)
		}
		c.eventually("the end of the holds", func() error {
			if held, _ := filepath.Glob(filepath.Join(c.cfgs[0].DataDir, "../*/member/wal/*held*")); len(held) > 0 {
				return fmt.Errorf("%s are left", held)
			}
			return nil
		})
	})
}

// sizedFS reports a given free space.
type sizedFS struct {
	vfs.FS
	free int64
}

func (s sizedFS) Free(string) (int64, error) { return s.free, nil }

// Held segments yield to a copy of the data only if that helps.
func TestHeldSegmentsYieldToCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const free = 1 << 30
		c := newCluster(t, 3)
		for i := range c.cfgs {
			cfg := &c.cfgs[i]
			cfg.SnapshotCount, cfg.CatchUpEntries, cfg.PinWhileDown = 5, 1, true
			cfg.SegmentBytes, cfg.FS, cfg.UnsafeNoFsync = 64<<10, sizedFS{vfs.OS(), free}, true
		}
		c.run()
		put(t, c.leader(), "before", strings.Repeat("v", 1<<20))
		wantSame(t, c.leader(), c.nodes[2])
		c.stop(2)
		for i := range 30 {
			put(t, c.leader(), fmt.Sprint("k", i), strings.Repeat("v", 10<<10))
			time.Sleep(100 * time.Millisecond)
		}
		n := c.leader()
		dir, fits := n.cfg.dir().Snap(), free-vfs.Reserve(free)
		if !vfs.SameFileSystem(dir, dir) {
			t.Skip("this system does not identify file systems")
		}
		for _, size := range []int64{fits, 2 * fits, fits + 1} {
			n.makeRoom(dir, size)
			if held := n.store.Log.HeldBytes(); held == 0 != (size == fits+1) {
				t.Errorf("%d bytes are held beside a copy of %d, if %d fit", held, size, fits)
			}
		}
		follower := c.nodes[0]
		if follower == n {
			follower = c.nodes[1]
		}
		for _, size := range []int64{fits, fits + 1} { // the leader's file, for a repair
			held := int64(-1)
			err := follower.roomyStore(func(*raftpb.SnapshotMetadata, int64, io.Reader) error {
				held = follower.store.Log.HeldBytes()
				return nil
			})(nil, size, nil)
			if err != nil || held < 0 || held == 0 != (size > fits) {
				t.Errorf("a follower holds %d bytes beside a file of %d, if %d fit: %v", held, size, fits, err)
			}
		}
	})
}

func TestShortLogTurnsHoldsOff(t *testing.T) {
	for entries, want := range map[uint64]bool{0: true, 100: false, 5000: true, 100_000: true, raftnode.NoCatchUp: false} {
		if got := (Config{CatchUpEntries: entries}).withDefaults().holdsWhileDown(); got != want {
			t.Errorf("with %d entries, holds are %t", entries, got)
		}
	}
}
