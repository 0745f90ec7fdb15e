package sim

// This file has the drill in which members lose their disks beside each kind of backup, and restart automatically.

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/server"
)

// backupKind is what the settings of a cluster say about backups.
type backupKind struct {
	name string
	// join is set for --join, and otherwise the members have etcd's flags.
	join bool
	// These stand for --backup-url, --backup-dir and --backup-restore.
	archive, snapshots, restores bool
}

// backupKinds has snapshots alone most often, because no other source shows which of their clusters is the latest.
var backupKinds = []backupKind{
	{name: "an archive", join: true, archive: true},
	{name: "an archive", archive: true},
	{name: "snapshots", join: true, snapshots: true},
	{name: "snapshots", snapshots: true},
	{name: "both", join: true, archive: true, snapshots: true},
	{name: "both", archive: true, snapshots: true},
	{name: "an archive, with --backup-restore", join: true, archive: true, restores: true},
	{name: "both, with --backup-restore", join: true, archive: true, snapshots: true, restores: true},
	{name: "snapshots", join: true, snapshots: true},
	{name: "snapshots", snapshots: true},
}

// maxRebuilds is the largest number of rebuilds before the loss of all disks.
const maxRebuilds = 3

// wiper is an operator whose machines have wrong clocks, and whose supervisor restarts members with empty disks.
type wiper struct {
	*rebuilder
	kind backupKind
	// abandoned is the machine on which the operator has last given up a rebuilt cluster, or nil.
	abandoned *station
}

// Wiped runs the drill of wiped members for a seed. It must be called in a testing/synctest bubble.
func Wiped(seed uint64, dir string) *Result {
	// In 2000, the revision clock would stand still, whatever the clocks of the machines say.
	skipToPresent()
	kind := backupKinds[seed%uint64(len(backupKinds))]
	rebuilds := seed / uint64(len(backupKinds)) % (maxRebuilds + 1)
	story := fmt.Sprintf("beside %s, after %d rebuilds", kind.name, rebuilds)
	return runRebuilder(seed, dir, "wiped members", story, func(r *rebuilder) {
		u := newWiper(r, kind)
		if !u.install(kind.join, kind.archive) {
			return
		}
		for range rebuilds {
			u.goThrough([]func(){u.loseMost, u.abandonRebuild, u.abandonRebuild, u.returnToSnapshot}[u.rng.IntN(4)])
		}
		u.goThrough(func() { u.loseDisksOf(u.stations) })
	})
}

// newWiper prepares an operator who has no cluster yet. The machines share their --backup-dir, or each has its own.
func newWiper(r *rebuilder, kind backupKind) *wiper {
	shared := r.oneIn(2)
	r.volumes = true
	r.votersOnly = true
	r.wrongClocks = true
	r.backupDir = func(h *host) string {
		switch {
		case !kind.snapshots:
			return ""
		case shared:
			return filepath.Join(r.dir, "backups")
		}
		return filepath.Join(r.dir, "backups-of-"+h.name)
	}
	r.adjust = func(h *host, cfg *server.Config) {
		cfg.Archive.Restore = kind.restores
		if kind.snapshots {
			// The member saves one snapshot in each cluster, as soon as it serves. saveScheduled adds the later ones.
			cfg.Backup.Dir = r.backupDir(h)
			cfg.Backup.Interval = 24 * time.Hour
			cfg.Backup.Keep = 3
		}
	}
	return &wiper{rebuilder: r, kind: kind}
}

// goThrough plays one event, after which all machines must form one cluster again.
func (u *wiper) goThrough(event func()) {
	if u.failed() {
		return
	}
	for _, s := range u.stations {
		if u.oneIn(2) {
			u.drawClock(s.host)
		}
	}
	u.saveScheduled(u.stations...)
	event()
	u.checkEnd()
	u.split = false
	u.earlier = false
}

// saveScheduled lets machines save a snapshot, under the name that their member would give it.
func (u *wiper) saveScheduled(group ...*station) {
	if !u.kind.snapshots {
		return
	}
	for _, s := range group {
		if !u.awaitServing(s.member) {
			return
		}
		n, life := s.serving()
		at := s.clock.now().UTC().Format("20060102T150405Z")
		name := fmt.Sprintf("%s-%x-%s-%d.db", s.title, n.ClusterID(), at, n.Revision())
		u.must(os.MkdirAll(u.backupDir(s.host), 0o700))
		u.must(save(life, n, filepath.Join(u.backupDir(s.host), name)))
		u.timeline.add(s.name, "has saved %s", name)
	}
}

// loseMost loses the disks of a majority.
func (u *wiper) loseMost() {
	majority, _ := u.divide()
	u.loseDisksOf(majority)
}

// loseDisksOf wipes machines, whose members usually restart. Unless these restore themselves, the operator rebuilds.
func (u *wiper) loseDisksOf(lost []*station) {
	u.timeline.add("fault", "begins: %d members lose their disks", len(lost))
	if u.kind.archive && u.kind.snapshots && u.oneIn(2) {
		u.setWeather(bucketWeather{fail: 1})
		u.idle(time.Second)
		u.saveScheduled(u.shuffled()[0])
	}
	u.strike(u.stations, u.shuffled()[0])
	for _, s := range lost {
		u.wipe(s)
	}
	keeper := lost[u.rng.IntN(len(lost))]
	if slices.Contains(lost, u.abandoned) && !u.oneIn(4) {
		keeper = u.abandoned
	}
	if u.kind.snapshots && u.oneIn(3) {
		u.loseOtherBackups(keeper)
	}
	u.excuseDestroyed()
	if !u.kind.join && len(lost) == len(u.stations) && u.oneIn(3) {
		u.startKeeperBesideEmpty(keeper)
	} else if !u.oneIn(4) {
		u.restartWiped(lost, keeper)
	}
	if u.failed() || u.leader() != nil {
		return
	}
	s := keeper
	if len(lost) < len(u.stations) {
		s = u.richest()
	}
	if u.oneIn(2) {
		u.shutDown(u.stations...)
	}
	u.rebuildByRefusals(s, rebuildFlags{})
	u.excuseUnseen(s)
	u.shutDown(u.stations...)
	for _, s := range lost {
		s.set(func() { s.mayStop = false })
	}
	u.finishAt(s)
}

// loseOtherBackups leaves only the --backup-dir of one machine. The archive is empty afterwards.
func (u *wiper) loseOtherBackups(keeper *station) {
	u.timeline.add("fault", "only the snapshots of %s are left", keeper.name)
	u.reached(oneBackupLeft)
	for _, s := range u.stations {
		if dir := u.backupDir(s.host); dir != u.backupDir(keeper.host) {
			u.must(os.RemoveAll(dir))
		}
	}
	if u.kind.archive {
		u.bucket.set(func() { clear(u.bucket.objects) })
	}
}

// restartWiped starts members without data, perhaps while they cannot reach the bucket, and perhaps with the
// survivors. keeper is one of them that has a backup.
func (u *wiper) restartWiped(lost []*station, keeper *station) {
	if !u.backedUpKeys(keeper)[u.first.key] {
		u.violate("sim: the backups of %s lack the first write", keeper.name)
	}
	for _, s := range lost {
		// With etcd's flags, a member without data exits when it meets its former cluster.
		s.set(func() { s.mayStop = !u.kind.join })
	}
	visible := u.owed(u.backedUpKeys(lost...))
	unreachable := u.kind.archive && u.oneIn(3)
	if unreachable {
		u.reached(wipedWithoutBucket)
		u.setWeather([]bucketWeather{{fail: 1}, {hangs: true}}[u.rng.IntN(2)])
	}
	started := lost
	if u.oneIn(2) {
		started = u.stations
	}
	leads := func() bool { return u.leader() != nil }
	if u.oneIn(2) {
		u.reached(keeperStartsLast)
		u.startAll(except(started, keeper)...)
		u.await(autoRestoreTime, leads)
	}
	u.startAll(started...)
	if unreachable {
		u.await(autoRestoreTime, leads)
		u.setWeather(bucketWeather{})
	}
	if u.await(2*autoRestoreTime, leads) {
		u.checkRestored(lost, visible)
	} else if archived := u.archivedKeys(); u.kind.restores && archived != nil && len(visible.without(archived)) > 0 {
		u.reached(snapshotAheadOfArchive)
	}
}

// startKeeperBesideEmpty lets all other members bootstrap without settings for backups, which nothing can prevent.
// keeper starts afterwards, and must not join them. Then the operator stops all members.
func (u *wiper) startKeeperBesideEmpty(keeper *station) {
	u.reached(keeperMeetsEmptyCluster)
	if u.kind.archive {
		u.setWeather(bucketWeather{})
	}
	if !u.bootstrapEmpty(except(u.stations, keeper)) {
		return
	}
	u.startAll(keeper)
	if u.await(autoRestoreTime, func() bool { return keeper.running() != nil }) {
		u.violate("%s has joined a cluster that has begun empty beside %s", keeper.name, u.kind.name)
	}
	u.shutDown(u.stations...)
	u.servesEmpty.Store(false)
	u.emptyUntil = u.now()
}

// except returns a group without one of its machines.
func except(group []*station, s *station) []*station {
	return slices.DeleteFunc(slices.Clone(group), func(other *station) bool { return other == s })
}

// checkRestored checks a cluster that wiped members have begun without a person. It needs all visible writes.
func (u *wiper) checkRestored(lost []*station, visible keySet) {
	got := u.awaitKeys(lost[0])
	switch dropped := visible.without(got); {
	case u.failed():
	case !got[u.first.key]:
		u.violate("%s serves a cluster that has begun empty beside %s", lost[0].name, u.kind.name)
	case len(dropped) > 0:
		u.violate("the automatic restore has lost visible writes without a choice: %v", dropped)
	}
}

// excuseUnseen excuses the writes that a rebuild on a machine could not see, because only snapshots on others have
// them. Those on the disks of members remain owed, since rejoin would set them aside.
func (u *wiper) excuseUnseen(rebuilt *station) {
	unseen := u.backedUpKeys(u.stations...)
	for _, s := range u.stations {
		unseen = unseen.without(u.holds[s.disk.Root])
	}
	maps.Copy(u.excused, unseen.without(u.backedUpKeys(rebuilt)))
}

// abandonRebuild rebuilds behind a partition, lets both clusters save snapshots, and gives up the rebuilt one.
func (u *wiper) abandonRebuild() {
	u.timeline.add("fault", "begins: a rebuild is abandoned")
	u.reached(rebuildAbandoned)
	u.split = true
	majority, minority := u.divide()
	s := minority[0]
	u.abandoned = s
	u.isolate(s.member)
	u.shutDown(s)
	u.drawClock(s.host)
	if u.expect(u.rebuild(rebuildFlags{noBackups: true}, s), "done"); !u.startRebuilt(s) {
		return
	}
	u.saveScheduled(s)
	u.saveScheduled(majority...)
	u.shutDown(s)
	u.drawClock(s.host)
	u.mend()
	if u.prepare(majority[0], s) {
		u.preferTimeline(majority[0])
		u.boot(s.member)
	}
}

// returnToSnapshot restores an earlier state. The backups keep the later writes, which the operator has given up.
func (u *wiper) returnToSnapshot() {
	u.timeline.add("fault", "begins: the cluster returns to a snapshot")
	u.save(u.production)
	var f rebuildFlags
	f.Use = u.production.snapshots[u.saved-1].path
	u.holds[f.Use] = u.keysOfFile(f.Use)
	u.idle(time.Second)
	u.saveScheduled(u.stations...)
	u.shutDown(u.stations...)
	u.earlier = true
	s := u.shuffled()[0]
	u.rebuildByRefusals(s, f)
	u.finishAt(s)
}
