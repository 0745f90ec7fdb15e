package server

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/snap"
)

// behind starts a cluster whose last member is down and needs a snapshot, which the others send slowly.
func behind(t *testing.T) (c *cluster, away int) { return behindAt(t, 64<<10) }

// behindAt is behind with a limit in bytes per second.
func behindAt(t *testing.T, limit int64) (c *cluster, away int) {
	c = newCluster(t, 3)
	for i := range c.cfgs {
		c.cfgs[i].SnapshotCount, c.cfgs[i].CatchUpEntries, c.cfgs[i].SnapshotRate = 20, raftnode.NoCatchUp, limit
	}
	c.run()
	leader := c.leader()
	for i, n := range c.nodes {
		if n != leader {
			away = i
		}
	}
	c.stop(away)
	value := strings.Repeat("x", 64<<10)
	for i := range 60 {
		put(t, leader, fmt.Sprint("k", i), value)
	}
	c.release()
	return c, away
}

// release makes all running members write their data files and release the log.
func (c *cluster) release() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n == nil || n.Err() != nil {
			continue
		}
		err := n.applier.Flush(within(c.t, testWait))
		if err == nil {
			err = n.raft.Compact(n.data.File().Position().Index)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// arrives waits until a member has received a part of a snapshot.
func (c *cluster) arrives(n *Node) {
	c.t.Helper()
	c.eventually("a snapshot arrives", func() error {
		file := n.snapshots.arriving.Load()
		if file == nil || file.read.Load() == 0 {
			return errors.New("none")
		}
		return nil
	})
}

// hasten removes the limit for snapshots that are sent from now on, or are being sent.
func (c *cluster) hasten() {
	for _, n := range c.nodes {
		if n != nil {
			n.snapshots.pace.Limit.SetLimit(rate.Inf)
		}
	}
}

// A member receives a snapshot after the first one was cut short by the end of the receiver, by a change of
// leader, or by the end of the leader. Meanwhile, clients and operators see that it is behind.
func TestSnapshotCutShort(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for name, cut := range map[string]func(c *cluster, away int){
		"receiver restarts": func(c *cluster, away int) {
			c.stop(away)
			c.start(away)
		},
		"leader changes": func(c *cluster, away int) {
			leader := c.leader()
			for i, n := range c.nodes {
				if i != away && n != leader {
					err := leader.MoveLeader(within(c.t, testWait), n.ID())
					if err != nil && !errors.Is(err, errs.ErrNotLeader) && !errors.Is(err, errs.ErrLeaderChanged) { // it may have changed by itself
						c.t.Fatal(err)
					}
				}
			}
		},
		"leader restarts": func(c *cluster, away int) {
			leader := c.leader()
			for i, n := range c.nodes {
				if n == leader {
					c.stop(i)
					c.start(i)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // mostly waits
			synctest.Test(t, func(t *testing.T) {
				c, away := behind(t)
				reg := prometheus.NewRegistry()
				c.cfgs[away].Registerer = reg
				var installing atomic.Bool
				c.cfgs[away].CommitBy = func(commit func() error) error {
					if gathered(t, reg, "etcd_server_snapshot_apply_in_progress_total") == 1 {
						installing.Store(true)
					}
					return commit()
				}
				n := c.start(away)
				c.cfgs[away].Registerer, c.cfgs[away].CommitBy = nil, nil // a member that is started again has other metrics
				first := n
				c.arrives(n)
				c.eventually("the status and the metrics show the snapshot", func() error { // the leader may change, and the next one begins again
					text, got := strings.Join(n.Status().Errors, "\n"), gathered(t, reg, "etcd_network_snapshot_receive_inflights_total")
					if !strings.Contains(text, "receiving a snapshot") || got != 1 {
						return fmt.Errorf("%v snapshots, %q", got, text)
					}
					return nil
				})
				cut(c, away)
				c.hasten()
				n = c.nodes[away]
				c.ready(n)
				wantSame(t, c.leader(), n)
				c.eventually("the status does not show the snapshot any more", func() error {
					if text := strings.Join(n.Status().Errors, "\n"); strings.Contains(text, "snapshot") {
						return errors.New(text)
					}
					return nil
				})
				if n != first {
					return // reg has the metrics of the first one
				}
				if !installing.Load() {
					t.Error("the metrics did not show that the snapshot was installed")
				}
				if gathered(t, reg, "etcd_network_snapshot_receive_failures") == 0 {
					t.Error("the transfer that was cut short is not counted")
				}
			})
		})
	}
}

// Under a very low limit, a snapshot arrives steadily in one attempt, and doctor names the limit. The next leader
// need not wait for the transfer of the last one.
func TestLowSnapshotRate(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for _, limit := range []int64{1, 100, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			c, away := behindAt(t, limit)
			n := sampled(c).start(away)
			c.arrives(n)
			file := n.snapshots.arriving.Load()
			const seconds = 70 // more than a transfer may stall
			<-time.After(seconds * time.Second)
			if got := file.read.Load(); n.snapshots.arriving.Load() != file ||
				got < (seconds-3)*limit || got > (seconds+3)*limit {
				t.Fatalf("%d bytes have arrived at a rate of %d, and now: %v", got, limit, n.snapshots.arriving.Load())
			}
			f := c.finds(n, "snapshot-rate-low", true)
			if !strings.Contains(f.Seen, fmt.Sprint("--max-snapshot-rate ", limit)) {
				t.Error(f.Seen)
			}
			leader := c.leader()
			next := c.nodes[slices.IndexFunc(c.nodes, func(o *Node) bool { return o != n && o != leader })]
			next.snapshots.pace.Limit.SetLimit(rate.Inf)
			next.snapshots.pace.Limit.SetBurst(1 << 20)
			if err := leader.MoveLeader(within(t, testWait), next.ID()); err != nil {
				t.Fatal(err)
			}
			<-time.After(3 * time.Second)
			if n.snapshots.arriving.Load() == file {
				t.Error("the last leader still sends")
			}
			c.ready(n)
			wantSame(t, next, n)
		})
	}
}

// fullDisk is a file system with the given free space.
type fullDisk struct {
	vfs.FS
	free int64
}

func (d fullDisk) Free(string) (int64, error) { return d.free, nil }

// A member refuses a snapshot for which its disk has no space, before it receives the data. It leaves space
// for the WAL.
func TestNoSpaceForSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).run()
		n := c.nodes[0]
		const size = 1 << 30
		files, err := snap.Open(fullDisk{vfs.OS(), size}, t.TempDir(), snap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		n.snapshots.files = files
		at, err := n.snapshots.latest()
		if err != nil {
			t.Fatal(err)
		}
		index := at.GetMetadata().GetIndex() + 1000
		at.Metadata.Index = &index
		data := bytes.NewReader(make([]byte, size>>10))
		err = n.snapshots.store(t.Context(), at.Metadata, size, data)
		if err == nil || !strings.Contains(err.Error(), "make room on the disk") {
			t.Errorf("the error is %v", err)
		}
		if read := size>>10 - data.Len(); read > 512<<10 {
			t.Errorf("%d bytes were read", read)
		}
		if n.snapshots.arriving.Load() != nil {
			t.Error("the snapshot still seems to arrive")
		}
	})
}
