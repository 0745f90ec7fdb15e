package sim

// This file sets up the drill in which programs keep running through a restore, and has its stories.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/archive"
	members "github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server"
)

// sessionStory is a way to lose a cluster and to get it back.
type sessionStory struct {
	name     string
	archived bool
	play     func(*outliver)
}

var (
	afterLostQuorum = sessionStory{"rebuild after a lost quorum", false, func(u *outliver) { u.loseQuorum(false) }}
	toPointInTime   = sessionStory{"point-in-time recovery", true, func(u *outliver) { u.goBack(false) }}
	automatically   = sessionStory{"automatic restore", true, (*outliver).restoreAutomatically}

	// sessionStories are played by successive seeds in turn.
	sessionStories = []sessionStory{
		afterLostQuorum,
		toPointInTime,
		automatically,
		{"two automatic restores from one state of the archive", true, (*outliver).restoreAutomaticallyTwice},
		{"two restores of one snapshot", false, (*outliver).restoreSnapshotTwice},
		{"rebuild with --keep-leases after a lost quorum", false, func(u *outliver) { u.loseQuorum(true) }},
		{"point-in-time recovery with --keep-leases", true, func(u *outliver) { u.goBack(true) }},
		{"two rebuilds after lost quorums", false, inTurn(afterLostQuorum, afterLostQuorum)},
		{"point-in-time recovery, then an automatic restore", true, inTurn(toPointInTime, automatically)},
		{"automatic restore, then point-in-time recovery", true, inTurn(automatically, toPointInTime)},
		{"--force-new-cluster", false, (*outliver).forceInPlace},
	}
)

func inTurn(first, second sessionStory) func(*outliver) {
	return func(u *outliver) {
		if first.play(u); !u.failed() {
			second.play(u)
		}
	}
}

// outliver is an operator who restores a cluster without stopping the programs that use it.
type outliver struct {
	*rebuilder
	programs *programs
	// terms has the highest term that a lost cluster has had, by its id.
	terms map[uint64]uint64
	// firstLevel is set if the members hold the format level back, so that leases have no details and revisions 16 digits.
	firstLevel bool
	// timeless is set if the sessions end without a time. Their keys then get revisions below the revision clock.
	timeless bool
}

// Sessions runs the drill of programs that outlive their cluster for a seed. It must be called in a testing/synctest
// bubble.
func Sessions(seed uint64, dir string) *Result {
	skipToPresent()
	rng := rand.New(rand.NewPCG(seed, 37))
	s := newShape(rng, 3)
	s.members = 1
	s.slowFiles = 0
	s.slowDisk /= 4
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	u := &outliver{rebuilder: newRebuilder(&drill{cluster: c, rng: rng, dir: dir}), terms: map[uint64]uint64{}}
	story := sessionStories[seed%uint64(len(sessionStories))]
	if u.install(story.archived) {
		u.timeline.add("fault", "begins: %s", story.name)
		story.play(u)
	}
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		r.Report = fmt.Sprintf("sessions of seed %d: %s; --join %t, %d voters, authentication %t, first format level %t\n\n%s\nevents:\n%s",
			seed, story.name, u.production.join, len(u.stations), u.users, u.firstLevel,
			listViolations(c.violations), c.timeline.between(0, c.violations[0].At, 400))
	}
	return r
}

// install starts the cluster and its programs, and waits until the log has recorded that idle leases have aged.
func (u *outliver) install(archived bool) bool {
	x := &installation{role: "production"}
	u.production = x
	voters := 3
	if archived {
		u.bucket = u.newBucket()
		x.archive = &machine{key: 1}
		x.archive.mounted.Store(u.bucket)
		// Only a sole voter restores itself without --join.
		if x.join = !u.oneIn(3); !x.join {
			voters = 1
		}
	} else {
		x.join = u.oneIn(3)
		// An archive needs a higher level.
		u.firstLevel = u.oneIn(4)
	}
	x.hosts = u.newHosts(u.take(voters, nil))
	u.running = append(u.running, x)
	u.configure(x, true, x.hosts...)
	for _, h := range x.hosts {
		u.stations = append(u.stations, u.equip(h))
	}
	if u.boot(x.members()...); !u.awaitServing(x.members()...) {
		return false
	}
	u.first = u.writes()[0]
	if u.users = u.oneIn(2); u.users {
		u.enableUsers()
	}
	u.placeFixtures()
	u.programs = startPrograms(u.drill)
	time.Sleep(12 * time.Second)
	return !u.failed() && u.programs.awaitWork()
}

// equip returns the station of a host. Its clock may step back between a command and the start of its member.
func (u *outliver) equip(h *host) *station {
	s := newStation(h, u.oneIn(2))
	s.commandAhead = time.Duration(u.rng.IntN(3)) * 2 * time.Second
	h.set(func() {
		others := h.flags
		h.flags = func(cfg *server.Config) {
			others(cfg)
			cfg.Archive.Restore = u.bucket != nil
			if u.firstLevel {
				cfg.MaxFormatLevel = members.FirstLevel
			}
		}
	})
	return s
}

// lose crashes members of the cluster, and notes its term.
func (u *outliver) lose(group ...*member) {
	for _, m := range u.production.members() {
		if n := m.running(); n != nil {
			u.terms[n.ClusterID()] = max(u.terms[n.ClusterID()], n.Term())
		}
	}
	u.crash(group...)
}

// loseAll loses the cluster, and keeps the programs from the next one until its first state has been checked.
func (u *outliver) loseAll() {
	u.lose(u.production.members()...)
	u.programs.disconnect()
	// The last requests reach the bucket.
	time.Sleep(time.Second)
}

// loseQuorum rebuilds on a voter that has missed the last seconds, in which the locks have changed hands.
func (u *outliver) loseQuorum(keepLeases bool) {
	majority, minority := u.divide()
	s := minority[0]
	if !u.oneIn(4) {
		u.isolate(s.member)
		u.idle(3 * time.Second)
	}
	u.lose(membersAt(majority)...)
	time.Sleep(time.Second)
	u.mend()
	u.loseAll()
	for _, other := range majority {
		u.wipe(other)
	}
	var f rebuildFlags
	f.KeepLeases = keepLeases
	u.rebuildAt(s, f, u.stateOnDisk(s))
}

// goBack returns the cluster to a revision or a time, after which the locks have changed hands.
func (u *outliver) goBack(keepLeases bool) {
	var f rebuildFlags
	f.KeepLeases = keepLeases
	if u.oneIn(2) {
		f.Target.At = time.Now()
	} else if u.awaitServing(u.stations[0].member) {
		f.Target.Revision = u.writes()[len(u.writes())-1].rev
	}
	u.idle(3 * time.Second)
	u.awaitServing(u.stations[0].member)
	u.awaitBackup()
	u.loseAll()
	u.earlier = true
	u.rebuildAt(u.shuffled()[0], f, u.stateInArchive(f.Target))
}

// rebuildAt rebuilds on one machine, and lets the others rejoin. source is the state that the command must use.
func (u *outliver) rebuildAt(s *station, f rebuildFlags, source stage) {
	if !u.expect(u.rebuild(f, s), "done") {
		return
	}
	u.boot(s.member)
	if f.KeepLeases {
		u.checkKept(source, s.member)
		return
	}
	successors := u.checkEnded(source, s.member)
	u.programs.reconnect()
	if len(u.stations) > 1 {
		u.rejoinAll(s)
	}
	u.checkResumed(successors)
}

// restoreAutomatically loses all disks, usually while the archive lacks the last seconds.
func (u *outliver) restoreAutomatically() {
	u.loseDisks()
	u.autoRestore()
}

// restoreAutomaticallyTwice loses the restored cluster too, together with all that it has added to the archive.
func (u *outliver) restoreAutomaticallyTwice() {
	u.loseDisks()
	var objects map[string][]byte
	u.bucket.set(func() { objects = maps.Clone(u.bucket.objects) })
	if u.autoRestore(); u.failed() {
		return
	}
	u.elect()
	u.loseAll()
	u.bucket.set(func() { u.bucket.objects = objects })
	u.autoRestore()
}

func (u *outliver) loseDisks() {
	if u.awaitServing(u.stations[0].member) && u.awaitBackup() && !u.oneIn(4) {
		u.setWeather(bucketWeather{fail: 1})
		u.idle(3 * time.Second)
	}
	u.loseAll()
	u.setWeather(bucketWeather{})
}

// autoRestore starts all voters on empty disks.
func (u *outliver) autoRestore() {
	source := u.stateInArchive(archive.Target{})
	for _, s := range u.stations {
		u.wipe(s)
		s.rebuilt = false
	}
	u.boot(u.production.members()...)
	successors := u.checkEnded(source, u.production.members()...)
	u.programs.reconnect()
	u.checkResumed(successors)
}

// elect raises the term, by restarting all running members a few times.
func (u *outliver) elect() {
	for range 3 {
		running := slices.DeleteFunc(u.production.members(), func(m *member) bool { return m.running() == nil })
		u.crash(running...)
		u.boot(running...)
		u.awaitServing(running...)
	}
}

// restoreSnapshotTwice restores one snapshot on new disks at the same addresses, and does so again after some
// elections.
func (u *outliver) restoreSnapshotTwice() {
	x := u.production
	u.save(x)
	var source stage
	u.must(source.readFile(x.snapshots[0].path))
	u.timeless = true
	for round := range 2 {
		if round > 0 {
			u.elect()
		}
		u.loseAll()
		u.restoreAt(x, x.snapshots[0], x.urls())
		if u.checkEnded(source, x.members()...); u.failed() {
			return
		}
		u.checkHashes()
	}
}

// forceInPlace makes a new cluster of one voter that has missed the last seconds, with --force-new-cluster.
func (u *outliver) forceInPlace() {
	s := u.shuffled()[0]
	u.crash(s.member)
	// The cluster keeps its id, and its member knows nothing of these terms.
	u.elect()
	u.loseAll()
	source := u.stateOnDisk(s)
	u.byForce(s.member)
	u.boot(s.member)
	successors := u.checkEnded(source, s.member)
	u.stations = []*station{s}
	u.production.hosts = []*host{s.host}
	u.programs.reconnect()
	u.checkResumed(successors)
}

// stateInArchive returns the state that the archive has for a target.
func (u *outliver) stateInArchive(t archive.Target) stage {
	state, err := u.restore(u.production.archive, anyKey, t)
	u.must(err)
	return state
}

// stateOnDisk returns the state of a member that is down, with all entries of its WAL.
func (u *outliver) stateOnDisk(s *station) (state stage) {
	u.export(s)
	dir := filepath.Join(u.dir, "source")
	path := filepath.Join(dir, filepath.Base(s.disk.Data()))
	u.must(copyFiles(s.disk.Snap(), dir))
	u.must(applyWAL(s.disk.WALDir(), path))
	u.must(errors.Join(state.readFile(path), os.RemoveAll(dir)))
	return state
}

// firstStates waits until the members of a restored cluster admit clients, and returns their states.
func (u *outliver) firstStates(group []*member) []stage {
	ready := func() bool {
		return !slices.ContainsFunc(group, func(m *member) bool { n, _ := m.serving(); return n == nil })
	}
	if !u.await(2*recovery, ready) && !u.failed() {
		u.violate("the restored cluster does not serve: %s", group[0].state())
	}
	var states []stage
	for _, m := range group {
		if n, life := m.serving(); n != nil && !u.failed() {
			u.checkTerm(m, n)
			states = append(states, u.stateOf(life, n))
		}
	}
	return states
}

// stateOf returns the state in a snapshot of a member.
func (u *outliver) stateOf(ctx context.Context, n *server.Node) (state stage) {
	path := filepath.Join(u.dir, "state.db")
	u.must(save(ctx, n, path))
	u.must(errors.Join(state.readFile(path), os.Remove(path)))
	return state
}
