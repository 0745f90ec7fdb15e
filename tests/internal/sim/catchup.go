package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server"
)

const (
	// valueBytes is the size of each value of the drill. Few values fill a segment.
	valueBytes = 2 << 10
	// absentWrites is the number of writes that a member misses. They fill several segments.
	absentWrites = 60
	// crowdedDisk is free space that is enough for all writes, but not for held segments.
	crowdedDisk = 100 << 20
)

// catchUp is a cluster in which one member at a time misses writes. So the way in which it catches up can be checked.
type catchUp struct {
	*drill
	free   atomic.Int64      // bytes on the disk of each WAL
	values map[string]string // all keys, with their acknowledged values
}

// sizedFS is a file system that reports a given free space.
type sizedFS struct {
	vfs.FS
	free *atomic.Int64
}

// Free returns the given free space.
func (s sizedFS) Free(string) (int64, error) { return s.free.Load(), nil }

// CatchUp runs the drill of members that catch up for a seed. It must be called in a testing/synctest bubble.
func CatchUp(seed uint64, dir string) *Result {
	rng := rand.New(rand.NewPCG(seed, 17))
	s := newShape(rng, 0)
	s.snapshotCount, s.catchUp = uint64(5+rng.IntN(10)), uint64(1+rng.IntN(5))
	s.batch, s.slowFiles, s.slowDisk = 50*time.Millisecond, s.slowFiles/40, s.slowDisk/4
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	u := &catchUp{drill: &drill{cluster: c, rng: rng}, values: map[string]string{}}
	u.free.Store(math.MaxInt64)
	for _, m := range c.all() {
		m.flags = func(cfg *server.Config) {
			cfg.PinWhileDown, cfg.FS = true, sizedFS{cfg.FS, &u.free}
		}
	}
	// Each seed has one step in which a hold lasts and one in which it ends.
	steps := []func(late *member){
		[]func(*member){u.changeLeader, u.restartOthers, u.reboot}[seed%3],
		[]func(*member){u.outgrowData, u.fillDisks, u.damageSegment, u.hangReads}[seed%4],
	}
	rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if c.found() {
		u.write(absentWrites)
		for _, step := range steps {
			u.play(step)
		}
	}
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		at := c.violations[0].At
		r.Report = fmt.Sprintf("catch-up of seed %d: %d members, slow disk %v\n\nviolations:\n  %s\n\nevents:\n%s",
			seed, s.members, s.slowDisk, c.violations[0].What, c.timeline.between(0, at, 300))
	}
	return r
}

// play lets a follower miss writes, and then runs a step, which starts it again.
func (u *catchUp) play(step func(late *member)) {
	leader := u.awaitLeader()
	if leader == nil {
		return
	}
	late := u.allBut(leader)[u.rng.IntN(u.shape.members-1)]
	u.crash(late)
	u.idle(3 * time.Second)
	u.write(absentWrites)
	for _, m := range u.allBut(late) {
		if !u.await(recovery, func() bool { return len(m.heldSegments()) > 0 }) {
			u.violate("%s holds no entries for %s, which is down", m.name, late.name)
			return
		}
	}
	step(late)
	u.wantNothingHeld("all members have caught up")
}

func (u *drill) awaitLeader() (leader *member) {
	if !u.await(recovery, func() bool {
		if n := u.leader(); n != nil {
			leader = u.member(n.ID())
		}
		return leader != nil
	}) && !u.failed() {
		u.violate("a majority has no leader")
	}
	return leader
}

// write writes new keys.
func (u *catchUp) write(count int) {
	for range count {
		key := fmt.Sprint("k", len(u.values))
		value := strings.Repeat(key+" ", valueBytes)[:valueBytes]
		u.insist("write", func(ctx context.Context, n *server.Node) error {
			_, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte(key), Value: []byte(value)})
			return err
		})
		u.values[key] = value
		time.Sleep(5 * time.Millisecond)
	}
}

func (u *catchUp) snapshots() (n int) {
	u.count(func(s *Stats) { n = s.Snapshots })
	return n
}

// comeBack starts a member, calls meanwhile, and writes until the member has caught up. It checks its data, and returns
// the number of snapshots that were installed.
func (u *catchUp) comeBack(late *member, meanwhile func()) (snapshots int) {
	before := u.snapshots()
	u.revive(late)
	meanwhile()
	revision := int64(len(u.values))
	if !u.await(2*recovery, func() bool {
		if n := late.running(); n != nil && n.Revision() > revision {
			return true
		}
		if len(u.values) < int(revision)+absentWrites {
			u.write(2)
		}
		return false
	}) {
		u.violate("%s does not catch up", late.name)
	}
	if u.failed() || !u.settle() {
		return 0
	}
	n, life := late.live()
	got, err := content(life, n)
	for key, value := range u.values {
		if got[key].Value != value {
			u.violate("%s has caught up, but has a wrong value for %s (%v)", late.name, key, err)
			break
		}
	}
	return u.snapshots() - before
}

// wantSnapshots is comeBack, and checks the number of snapshots.
func (u *catchUp) wantSnapshots(want int, late *member, meanwhile func()) {
	if got := u.comeBack(late, meanwhile); got != want && !u.failed() {
		u.violate("%s has caught up with %d snapshots instead of %d", late.name, got, want)
	}
}

// heldSegments returns the paths of the held segments of a member, oldest first.
func (m *member) heldSegments() (paths []string) {
	var names []string
	m.set(func() { names, _ = m.mem.List(m.walDir()) }) // a member without the directory holds nothing
	for _, name := range names {
		if strings.HasSuffix(name, ".held") {
			paths = append(paths, filepath.Join(m.walDir(), name))
		}
	}
	return paths
}

func (u *catchUp) wantNothingHeld(why string) {
	holds := func(m *member) bool { return m.running() != nil && len(m.heldSegments()) > 0 }
	if !u.await(10*time.Second, func() bool { return !slices.ContainsFunc(u.all(), holds) }) && !u.failed() {
		u.violate("segments are still held, although %s", why)
	}
}

// onHeldReads makes the reads of held segments call hook, in this life of a member.
func (m *member) onHeldReads(hook func()) {
	m.set(func() {
		m.plan.Add(simfs.Fault{Op: simfs.OpRead, Path: "*.held", Hook: func(simfs.Op, string) { hook() }})
	})
}

// reboot checks that a member gets entries, also over a bad network.
func (u *catchUp) reboot(late *member) {
	u.wantSnapshots(0, late, func() {
		u.network.set(func() { u.network.weather = weather{drop: 0.05, dup: 0.1, delay: 20 * time.Millisecond, reorder: true} })
		u.idle(time.Second)
		u.network.set(func() { u.network.weather = weather{} })
	})
}

// restartOthers checks that held segments outlast a restart.
func (u *catchUp) restartOthers(late *member) {
	u.crash(u.allBut(late)...)
	for _, m := range u.allBut(late) {
		u.revive(m)
	}
	u.write(absentWrites / 2)
	u.wantSnapshots(0, late, func() {})
	u.reached(heldAcrossRestart)
}

// changeLeader checks that a new leader continues to send entries.
func (u *catchUp) changeLeader(late *member) {
	leader := u.awaitLeader()
	if leader == nil {
		return
	}
	var reads atomic.Int32
	leader.onHeldReads(func() { time.Sleep(time.Duration(reads.Add(1)) * 300 * time.Millisecond) })
	u.wantSnapshots(0, late, func() {
		u.await(recovery, func() bool { return reads.Load() > 1 })
		others := slices.DeleteFunc(u.allBut(leader), func(m *member) bool { return m == late })
		u.isolate(late) // the new leader releases its WAL before it hears of this member
		u.transfer(others[0])
		u.idle(time.Second)
		if u.awaitLeader() != leader && late.running().Revision() < int64(len(u.values)) {
			u.reached(leaderChangedInCatchUp)
		}
		u.write(absentWrites / 2)
		u.isolate()
	})
	time.Sleep(time.Duration(reads.Load()) * 300 * time.Millisecond) // members do not wait for their reads
}

// outgrowData writes entries that change nothing, until a snapshot is smaller. One snapshot must be enough.
func (u *catchUp) outgrowData(late *member) {
	unused := &rpcpb.PutRequest{Key: []byte("unused"), Value: make([]byte, 8*valueBytes)}
	txn := &rpcpb.TxnRequest{Failure: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: unused}}}}
	for range len(u.values) / 2 {
		u.insist("write", func(ctx context.Context, n *server.Node) error {
			_, err := n.Txn(ctx, txn)
			return err
		})
	}
	u.write(20)
	u.wantNothingHeld("they are larger than the data")
	u.wantSnapshots(1, late, func() {})
}

// fillDisks checks that held segments yield to other files, without a write.
func (u *catchUp) fillDisks(late *member) {
	u.free.Store(crowdedDisk)
	u.wantNothingHeld("the disks are nearly full")
	u.wantSnapshots(1, late, func() {})
	u.free.Store(math.MaxInt64)
}

// damageSegment inverts a bit in a held segment of the leader.
func (u *catchUp) damageSegment(late *member) {
	u.survive(late, func(leader *member) {
		paths := leader.heldSegments()
		f, err := leader.mem.OpenReadWrite(paths[len(paths)-1])
		if u.must(err); err != nil {
			return
		}
		b, at := []byte{0}, int64(2*valueBytes+u.rng.IntN(valueBytes))
		_, err = f.ReadAt(b, at)
		u.must(err)
		_, err = f.WriteSync([]byte{b[0] ^ 1}, at)
		u.must(err)
		u.must(f.Close())
	})
}

// hangReads makes the leader's reads of held segments hang.
func (u *catchUp) hangReads(late *member) {
	mended := make(chan struct{})
	defer close(mended)
	u.survive(late, func(leader *member) { leader.onHeldReads(func() { <-mended }) })
}

// survive checks that a fault of the leader's held segments costs at most one snapshot, and no election.
func (u *catchUp) survive(late *member, harm func(leader *member)) {
	leader := u.awaitLeader()
	if leader == nil {
		return
	}
	n := leader.running()
	term := n.Term()
	harm(leader)
	if got := u.comeBack(late, func() {}); got > 1 || n.Term() != term {
		u.violate("a bad held segment has cost %d snapshots, and the term rose from %d to %d", got, term, n.Term())
	}
}
