package sim

// This file sets up the drill of disaster recovery, and checks its end.

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/server"
)

// rebuilder is an operator who gets a cluster through a disaster with the commands rebuild and rejoin.
type rebuilder struct {
	*innocent
	// stations has the voters, and then the read replica if there is one.
	stations []*station
	// votersOnly is set if the cluster must get no read replica.
	votersOnly bool
	// backupDir returns the --backup-dir of a machine, or "" if it has none.
	backupDir func(*host) string
	// first is a write that every source has. A cluster without it has begun empty.
	first acked
	// unused is a copy of the archive from before the first write, or nil.
	unused *bucket
	// snapshot is the path of the scheduled snapshot, or is empty.
	snapshot string
	// intact is a voter whose files have survived damage on most members, or nil.
	intact *station
	// holds has the keys of each directory and snapshot by its path. Damage to a data file does not change them.
	holds map[string]keySet
	// excused has the writes that may be missing: the disaster has left no copy, or the operator has given them up.
	excused keySet
	// earlier is set if the operator has chosen an earlier state, after which no rejoin may refuse.
	earlier bool
	// undoing is set if the operator returns to the files that the first rebuild and rejoin have kept.
	undoing bool
	// split is set if the operator has let two clusters serve.
	split bool
	// servesEmpty is set while wiped members may serve an empty cluster. Nobody is owed the writes to that.
	servesEmpty atomic.Bool
	// emptyFrom and emptyUntil enclose the beginnings of those writes.
	emptyFrom, emptyUntil time.Duration
}

func newRebuilder(d *drill) *rebuilder {
	return &rebuilder{
		innocent:  &innocent{careless: &careless{archiving: &archiving{drill: d}}},
		backupDir: func(*host) string { return d.dir },
		holds:     map[string]keySet{},
		excused:   keySet{},
	}
}

// Rebuilding runs the drill of disaster recovery for a seed. It must be called in a testing/synctest bubble.
func Rebuilding(seed uint64, dir string) *Result {
	disaster := disasters[seed%uint64(len(disasters))]
	round := seed / uint64(len(disasters))
	return runRebuilder(seed, dir, "rebuild", disaster.name, func(u *rebuilder) {
		if u.install(round%2 == 0, round/2%2 == 0) {
			u.slipWhileServing()
			u.timeline.add("fault", "begins: %s", disaster.name)
			disaster.play(u)
			u.checkEnd()
		}
	})
}

// runRebuilder calls play with an operator who has no cluster yet. title and disaster are for the report.
func runRebuilder(seed uint64, dir, title, disaster string, play func(*rebuilder)) *Result {
	drawYear(seed)
	rng := rand.New(rand.NewPCG(seed, 31))
	s := newShape(rng, 3)
	s.members = 1
	s.slowFiles = 0
	s.slowDisk /= 4
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	c.network.certified = rng.IntN(2) == 0
	u := newRebuilder(&drill{cluster: c, rng: rng, dir: dir})
	u.wrongClocks = hasWrongClocks(seed)
	play(u)
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		r.Report = fmt.Sprintf(
			"%s of seed %d: %s; --join %t, archive %t, wrong clocks %t, %d machines\n\nviolations:\n  %s\n\nevents:\n%s",
			title, seed, disaster, u.production.join, u.bucket != nil, u.wrongClocks, len(u.stations),
			c.violations[0].What, c.timeline.between(0, c.violations[0].At, 600))
	}
	return r
}

// oneIn reports true in one of n calls, on average.
func (u *rebuilder) oneIn(n int) bool { return u.rng.IntN(n) == 0 }

// install starts the cluster and its clients. The settings of its members never change afterwards.
func (u *rebuilder) install(join, archived bool) bool {
	x := &installation{role: "production", join: join}
	u.production = x
	if archived {
		u.bucket = u.newBucket()
		x.archive = &machine{key: 1}
		x.archive.mounted.Store(u.bucket)
	}
	voters := 3
	if u.oneIn(8) {
		voters = 5
	}
	u.bootstrap(x, voters)
	if archived && u.awaitArchived() {
		u.unused = u.newBucket()
		u.bucket.set(func() { u.unused.objects = maps.Clone(u.bucket.objects) })
	}
	if !u.awaitServing(x.members()...) {
		return false
	}
	u.first = u.writes()[0]
	if !u.votersOnly && u.oneIn(2) {
		u.addReplica(x)
	}
	for _, h := range x.hosts {
		u.stations = append(u.stations, newStation(h, u.oneIn(2)))
		u.wg.Go(func() { u.keepUsing(h.member) })
	}
	if u.awaitServing(x.members()...) && u.oneIn(3) {
		u.saveSnapshot()
	}
	return !u.failed() && (!archived || u.awaitBackup())
}

// keepUsing writes through a member, and checks in each of its lives that its cluster has not begun empty.
func (u *rebuilder) keepUsing(m *member) {
	var checked *server.Node
	for u.stop.Err() == nil {
		if n, _ := m.serving(); n != nil && n != checked {
			excused := u.servesEmpty.Load()
			if keys := m.servedKeys(true); keys[u.first.key] {
				checked = n
			} else if keys != nil && !excused {
				u.violate("%s serves a cluster that has begun empty", m.name)
			}
		}
		u.put(m)
		pause(u.stop, 500*time.Millisecond)
	}
}

// saveSnapshot replaces the snapshot in the --backup-dir, which all machines share.
func (u *rebuilder) saveSnapshot() {
	u.save(u.production)
	u.snapshot = filepath.Join(u.dir, "coordd-20000101T000000Z-1.db")
	u.must(os.Rename(u.production.snapshots[u.saved-1].path, u.snapshot))
	u.holds[u.snapshot] = u.keysOfFile(u.snapshot)
}

// shuffled returns the machines in a random order, without the given ones.
func (u *rebuilder) shuffled(without ...*station) (all []*station) {
	for _, i := range u.rng.Perm(len(u.stations)) {
		if !slices.Contains(without, u.stations[i]) {
			all = append(all, u.stations[i])
		}
	}
	return all
}

// divide returns a random smallest majority of the voters, and the other voters.
func (u *rebuilder) divide() (majority, minority []*station) {
	voters := slices.DeleteFunc(u.shuffled(), func(s *station) bool { return s.reads })
	return slices.Clip(voters[:len(voters)/2+1]), voters[len(voters)/2+1:]
}

// checkEnd checks that all machines form one healthy cluster, which has each write whose loss is not excused.
func (u *rebuilder) checkEnd() {
	if u.awaitStored(u.production); u.failed() {
		return
	}
	// The alarm outlasts the other cluster for a while.
	u.await(3*recovery, func() bool {
		return !slices.ContainsFunc(u.stations, func(s *station) bool {
			n := s.running()
			return n != nil && n.Health().Split != ""
		})
	})
	if !u.check() {
		return
	}
	for _, s := range u.stations {
		owed := u.acknowledged().without(u.excused)
		if missing := owed.without(u.awaitKeys(s)); len(missing) > 0 {
			u.violate("%s lacks acknowledged writes that nobody has given up: %v", s.name, missing)
		}
		if n := s.running(); n != nil && n.IsLearner() != (s.reads && !s.rebuilt) {
			u.violate("%s has changed its role: it was a read replica: %t", s.name, s.reads)
		}
	}
	if u.bucket != nil {
		u.awaitBackup()
	}
}
