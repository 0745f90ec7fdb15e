package power

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// phase is some work of a cluster. run begins with a cluster that serves, and cuts the power once during that work.
type phase struct {
	name string
	run  func(*drill, *testing.T)
}

// phasesFor returns the phases of a cluster with a number of members.
func phasesFor(size int) []phase {
	all := []phase{
		{"write", (*drill).cutWrites},
		{"segment", (*drill).cutNewSegment},
		{"restore", (*drill).cutRestore},
		{"compact", (*drill).cutCompaction},
		{"archive", (*drill).cutUpload},
		{"defrag", (*drill).cutDefragmentation},
		{"auto-restore", (*drill).cutAutoRestore},
		{"takeover", (*drill).cutTakeover},
	}
	if size > 1 {
		all = append(all, phase{"snapshot", (*drill).cutSnapshotTransfer})
	}
	return all
}

func (d *drill) cutWrites(t *testing.T) {
	defer d.load(t)()
	d.awaitWrites(t, 50)
	d.pause(time.Second)
	d.cut(t, d.victims())
}

func (d *drill) cutNewSegment(t *testing.T) {
	victims := d.victims()
	segments := func() []string {
		return must.Get(filepath.Glob(filepath.Join(victims[0].Dir, "member", "wal", "*.wal")))(t)
	}
	before, large := segments(), clientv3.OpPut("large", strings.Repeat("v", 1<<20))
	defer d.load(t)()
	defer background(t, victims[:1], func(ctx context.Context, m *machine) {
		for ctx.Err() == nil { // the branch that does not run fills only the WAL
			_, _ = m.client.Txn(ctx).Then(clientv3.OpPut("mark", "")).Else(large).Commit() // fails at the cut
		}
	})()
	if !within(limit, func() bool { return len(without(segments(), before)) > 0 }) {
		t.Fatal("the WAL gets no new segment")
	}
	d.cut(t, victims)
}

func (d *drill) cutCompaction(t *testing.T) {
	d.addBallast(t)
	victims, revision := d.victims(), must.Get(d.mark(t.Context()))(t)
	defer d.load(t)()
	d.awaitWrites(t, 50)
	defer background(t, victims[:1], func(ctx context.Context, m *machine) {
		_, _ = m.client.Compact(ctx, revision, clientv3.WithCompactPhysical()) // may fail at the cut
	})()
	d.pause(80 * time.Millisecond)
	d.cut(t, victims)
}

func (d *drill) cutDefragmentation(t *testing.T) {
	victims := d.victims()
	defer d.load(t)()
	d.awaitWrites(t, 50)
	defer background(t, victims, func(ctx context.Context, m *machine) {
		_, _ = m.client.Defragment(ctx, m.ClientURL) // may fail at the cut
	})()
	d.awaitChanges(t, victims[0].Dir, 2)
	d.pause(20 * time.Millisecond)
	d.cut(t, victims)
}

// cutSnapshotTransfer lets a member miss more entries than the others keep.
func (d *drill) cutSnapshotTransfer(t *testing.T) {
	victims := d.victims()
	victims[0].Kill()
	defer d.load(t)()
	d.awaitWrites(t, 400)
	d.start(t)
	d.awaitChanges(t, victims[0].Dir, 6)
	d.cut(t, victims)
}

func (d *drill) cutUpload(t *testing.T) {
	defer d.load(t)()
	durable := d.awaitArchived(t)
	d.awaitArchived(t) // a log can be visible before it is durable, but not before the previous one is
	d.awaitChanges(t, d.archive(), 2)
	d.pause(3 * time.Millisecond)
	d.cut(t, d.machines, d.store)
	must.Get(d.archived(t, durable))(t)
}

// cutRestore repeats snapshot restore only where the cut has interrupted it.
func (d *drill) cutRestore(t *testing.T) {
	d.awaitArchived(t)
	d.wipe(t)
	d.use(t, d.initialCluster())
	snapshot := filepath.Join(t.TempDir(), "archived.db")
	if r := cluster.Run(t, limit, "backup", "restore", d.archive(), "--to-snapshot", snapshot); r.Code != 0 {
		t.Fatalf("backup restore: %+v", r)
	}
	command := func(m *machine) []string {
		return []string{"snapshot", "restore", snapshot, "--name", m.Name, "--data-dir", m.Dir, "--initial-advertise-peer-urls", m.PeerURL, d.initialCluster()}
	}
	var succeeded sync.Map
	finished := func(m *machine) bool { _, ok := succeeded.Load(m); return ok }
	program := cluster.Program(t)
	stop := background(t, d.machines, func(ctx context.Context, m *machine) {
		if exec.CommandContext(ctx, program, command(m)...).Run() == nil {
			succeeded.Store(m, true)
		}
	})
	defer stop()
	if d.rand.IntN(5) < 2 {
		within(limit, func() bool { return finished(d.machines[0]) })
	} else {
		d.awaitChanges(t, d.machines[0].Dir, 8)
	}
	stop()
	d.cut(t, d.machines)
	for _, m := range d.machines {
		var again any = "it had finished"
		if !finished(m) {
			again = cluster.Run(t, limit, command(m)...) // is refused if the first attempt was complete
		}
		if _, err := os.Stat(filepath.Join(m.Dir, "member")); err != nil {
			t.Fatalf("the restore of %s has left no member: %v: %+v", m.Name, err, again)
		}
	}
}

func (d *drill) cutAutoRestore(t *testing.T) {
	d.awaitArchived(t)
	d.wipe(t)
	var urls []string
	for _, m := range d.machines {
		urls = append(urls, m.PeerURL)
	}
	d.use(t, "--backup-restore", fmt.Sprint("--expect=", len(urls)), "--join", strings.Join(urls, ","))
	victims := d.victims()
	defer d.load(t)()
	d.start(t)
	d.awaitChanges(t, victims[0].Dir, 12)
	d.cut(t, victims)
}

// cutTakeover replaces the cluster by a new one of etcd, and starts coordd on its directories.
func (d *drill) cutTakeover(t *testing.T) {
	etcd := testenv.Etcd(t, "3.7", "etcd")
	d.wipe(t)
	d.emptyArchive(t)
	d.writes.revisions.Clear()
	for _, m := range d.machines {
		m.Use(etcd, d.initialCluster())
	}
	d.start(t)
	must.OK(t, d.ready(t.Context()))
	d.addBallast(t)
	for _, m := range d.machines {
		must.OK(t, m.disk.flush()) // how etcd creates its directories is not under test
	}
	defer d.load(t)()
	d.awaitWrites(t, 50)
	kill(d.machines)
	d.use(t, d.initialCluster())
	victims := d.victims()
	d.start(t)
	d.awaitChanges(t, victims[0].Dir, 16)
	d.cut(t, victims)
}
