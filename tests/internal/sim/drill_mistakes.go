package sim

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/probecases"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/snapshot"
)

// mistakes are what happens in drills.
var mistakes = []struct {
	name string
	make func(*drill)
}{
	{"the first member returns from its first copy", (*drill).oldFounder},
	{"a member returns from a recent copy", (*drill).oldCopy},
	{"a majority forgets writes", (*drill).forgetfulMajority},
	{"a wiped member starts with its first flags", (*drill).wiped},
	{"the first member boots first, with an empty disk or its first copy", (*drill).founderFirst},
	{"a member is cloned", func(d *drill) { d.clones(d.anyone()) }},
	{"all members are cloned", func(d *drill) { d.clones(d.all()...) }},
	{"a member starts without its WAL directory", (*drill).lostWAL},
	{"addresses change", (*drill).newAddresses},
	{"the others return after a rebuild", func(d *drill) { d.succeed(d.byRebuild) }},
	{"the others return after a restore", func(d *drill) { d.succeed(d.byRestore) }},
	{"the others return after --force-new-cluster", func(d *drill) { d.succeed(d.byForce) }},
	{"members change while a disk hangs", (*drill).hangingDisk},
	{"members change while a snapshot is installed slowly", (*drill).slowInstall},
}

// comeBack starts a member with wrong files. If it is hidden, a lone founder cannot know of the others, and serves.
func (d *drill) comeBack(m *member, lone bool) {
	d.idle(time.Duration(1+d.rng.IntN(1500)) * time.Millisecond)
	if d.hidden {
		d.isolate(m)
	}
	if d.maySplit = d.hidden && lone; d.maySplit {
		d.healthy = d.allBut(m)
	}
	d.boot(m)
	d.idle(2 * time.Second)
}

func (d *drill) oldFounder() {
	m := d.all()[0]
	d.crash(m)
	d.must(m.putBack(d.early))
	d.comeBack(m, d.way.alone)
}

func (d *drill) oldCopy() {
	m := d.anyone()
	old := d.copyOf(m)
	d.idle(time.Second)
	if d.rng.IntN(2) == 0 {
		d.remove(d.add(peerURL(100), true))
	}
	d.crash(m)
	d.must(m.putBack(old))
	d.comeBack(m, false)
}

// forgetfulMajority leaves writes on one member alone. The others continue from old copies, until that member would
// need a snapshot.
func (d *drill) forgetfulMajority() {
	keeper := d.anyone()
	d.healthy = d.allBut(keeper)
	var copies []diskCopy
	for _, m := range d.healthy {
		copies = append(copies, d.copyOf(m))
	}
	d.idle(time.Second)
	d.crash(d.healthy...)
	d.idle(time.Second)
	if d.isolate(keeper); !d.hidden {
		keeper.stop()
	}
	d.since = d.now()
	for i, m := range d.healthy {
		d.must(m.putBack(copies[i]))
	}
	d.boot(d.healthy...)
	d.awaitServing(d.healthy...)
	d.idle(time.Duration(1+d.rng.IntN(3000)) * time.Millisecond)
	d.mend()
	d.boot(keeper)
}

func (d *drill) wiped() {
	m := d.all()[0]
	if d.rng.IntN(3) == 0 {
		m = d.anyone()
	}
	d.crash(m)
	d.healthy = d.allBut(m)
	m.set(func() {
		m.deleteFiles()
		m.mayStop = true
	})
	d.comeBack(m, d.way.alone && m.i == 0)
}

// founderFirst cuts the power of all members. The first one boots alone with wrong files, and takes writes if it has
// founded the cluster alone. The others must serve their data, and it must be quarantined.
func (d *drill) founderFirst() {
	m := d.all()[0]
	d.crash(d.all()...)
	d.healthy, d.maySplit = d.allBut(m), d.way.alone
	if d.hidden {
		d.must(m.putBack(d.early))
	} else {
		m.set(func() {
			m.deleteFiles()
			m.mayStop = true
		})
	}
	if d.boot(m); d.way.alone && !d.awaitServing(m) {
		return
	}
	for _, o := range d.healthy {
		d.idle(time.Second)
		d.boot(o)
	}
	if !d.way.alone || !d.awaitServing(d.healthy...) {
		return
	}
	if d.await(recovery, func() bool { n := m.running(); return n == nil || n.Health().Aside != "" }) {
		d.reached(intruderQuarantined)
	} else {
		d.violate("%s still serves a cluster of its own beside the majority", m.name)
	}
}

// lostWAL starts a member once without its WAL. With the WAL, it must be a member as before.
func (d *drill) lostWAL() {
	m := d.anyone()
	d.crash(m)
	flags := m.flags
	m.set(func() {
		m.mayStop = true
		m.flags = func(cfg *server.Config) {
			flags(cfg)
			cfg.WALDir = ""
		}
	})
	d.boot(m)
	d.idle(4 * time.Second)
	d.crash(m)
	m.set(func() { m.mayStop, m.flags = false, flags })
	d.comeBack(m, false)
}

// newAddresses changes the addresses of one member or of all in their flags, without telling the cluster.
func (d *drill) newAddresses() {
	moved := d.all()
	if d.hidden {
		moved = []*member{d.anyone()}
	}
	d.crash(moved...)
	for _, m := range moved {
		m.set(func() { m.url = peerURL(200 + m.i) })
	}
	for _, m := range moved {
		d.setFlags(m, d.all(), true)
	}
	d.boot(moved...)
}

// succeed makes a new cluster of one member. The others were down and boot again, or were only hidden.
func (d *drill) succeed(by func(*member)) {
	m := d.anyone()
	d.insist("save a snapshot", func(ctx context.Context, n *server.Node) error { return save(ctx, n, d.backup()) })
	d.idle(500 * time.Millisecond)
	if d.maySplit = d.hidden; d.hidden {
		d.isolate(m)
	} else {
		d.crash(d.allBut(m)...)
		d.healthy = []*member{m}
	}
	d.idle(time.Second)
	d.crash(m)
	d.since = d.now()
	by(m)
	if d.boot(m); !d.awaitServing(m) {
		return
	}
	d.checkRevisions(m)
	if d.users {
		d.reached(successorWithUsers)
	}
	if d.rng.IntN(2) == 0 { // it must remember whose place it takes
		d.crash(m)
		d.boot(m)
		d.awaitServing(m)
	}
	d.boot(d.allBut(m)...)
	d.idle(2 * time.Second)
}

func (d *drill) backup() string { return filepath.Join(d.dir, "backup.db") }

// byRebuild rebuilds a cluster of one from the files of a member. It reaches nobody, and overrides all refusals.
func (d *drill) byRebuild(m *member) {
	d.must(m.moveDisk(m.mem, vfs.OS()))
	_, err := rebuild.Rebuild(context.Background(), rebuild.Machine{
		Dir:      datadir.Dir{Root: m.dataDir(m.lives), WAL: m.walDir()},
		Name:     m.name,
		PeerURLs: []string{m.url},
		Network: probecases.Running(func(context.Context, string) (*peerpb.InfoResponse, error) {
			return nil, errors.New("down")
		}),
	}, rebuild.Options{Force: true, KeepLeases: true, Voters: 1})
	m.set(func() { m.mem = simfs.NewMem() })
	d.must(errors.Join(err, m.moveDisk(vfs.OS(), m.mem)))
}

func (d *drill) byRestore(m *member) {
	m.set(m.deleteFiles)
	d.must(os.RemoveAll(m.walDir()))
	_, err := snapshot.Restore(context.Background(), snapshot.Restoring{
		Path: d.backup(), Dir: datadir.Dir{Root: m.dataDir(m.lives), WAL: m.walDir()},
		Name: m.name, PeerURLs: []string{m.url}, Cluster: m.name + "=" + m.url, Token: "sim",
	})
	d.must(errors.Join(err, m.moveDisk(vfs.OS(), m.mem)))
}

func (d *drill) byForce(m *member) {
	flags := m.flags
	m.set(func() {
		m.flags = func(cfg *server.Config) {
			flags(cfg)
			cfg.ForceNewCluster = true
		}
	})
}

// hangingDisk stalls one disk of a member. It must name the disk, and the others must continue.
func (d *drill) hangingDisk() {
	m := d.anyone()
	disk, rare := &m.stalls.wal, changeWhileWALHangs
	if d.hidden {
		disk, rare = &m.stalls.data, changeWhileDataHang
	}
	disk.Store(true)
	if !d.await(10*time.Second, func() bool { n := m.running(); return n != nil && n.Health().Disk != "" }) {
		d.violate("%s does not report that its disk hangs", m.name)
	}
	id := d.add(peerURL(100), true)
	d.idle(time.Second)
	d.remove(id)
	if d.awaitServing(d.allBut(m)...) {
		d.reached(rare)
	}
}

// slowInstall stalls the data disk of a member while it installs a snapshot. Its WAL works, so changes of members
// queue up for its apply loop. Then it misses more entries.
func (d *drill) slowInstall() {
	m := d.anyone()
	defer d.think.Store(d.think.Swap(int64(40 * time.Millisecond)))
	m.stalls.atInstall.Store(true)
	d.isolate(m)
	d.idle(2 * time.Second)
	d.isolate()
	d.await(2*time.Second, m.stalls.data.Load)
	id := d.add(peerURL(100), true)
	d.idle(200 * time.Millisecond)
	d.isolate(m)
	d.remove(id)
	time.Sleep(2 * time.Second)
	d.isolate()
	d.idle(time.Second)
}

func (d *drill) remove(id uint64) {
	d.insist("remove a member", func(ctx context.Context, n *server.Node) error {
		if _, err := n.MemberRemove(ctx, id); !errors.Is(err, errs.ErrMemberNotFound) {
			return err
		}
		return nil // removed by an earlier call
	})
}
