package sim

// This file has the situations in which an operator needs the commands rebuild and rejoin.

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

var disasters = []struct {
	name string
	play func(*rebuilder)
}{
	{"lost quorum", (*rebuilder).loseQuorum},
	{"lost disks", (*rebuilder).loseDisks},
	{"point-in-time recovery", (*rebuilder).goBack},
	{"damage on most members", (*rebuilder).damageMost},
	{"split brain", (*rebuilder).splitBrain},
	{"undo", (*rebuilder).undo},
	{"wiped members serve", (*rebuilder).beginEmpty},
	{"snapshots of another cluster", (*rebuilder).shareBackups},
	{"loss of the rebuilt member", (*rebuilder).loseRebuilt},
}

// strike crashes members in the middle of their work. Before that, a member and the archive may fall behind.
func (u *rebuilder) strike(victims []*station, laggard *station) {
	if !u.oneIn(4) {
		u.isolate(laggard.member)
		u.awaitServing(membersAt(u.shuffled(laggard))...)
		u.idle(time.Second / 2)
	}
	if u.bucket != nil && u.oneIn(2) {
		u.setWeather(bucketWeather{fail: 1})
	}
	u.idle(time.Second / 2)
	u.crash(membersAt(victims)...)
	// A leader notices that it has no quorum, and the last requests reach the bucket.
	time.Sleep(3 * time.Second)
	u.mend()
	if u.bucket != nil {
		u.setWeather(bucketWeather{})
	}
}

// excuseDestroyed excuses the writes of which the disaster has left no copy.
func (u *rebuilder) excuseDestroyed() {
	destroyed := u.acknowledged().without(u.backedUpKeys(u.stations...))
	for _, s := range u.stations {
		u.export(s)
		destroyed = destroyed.without(u.holds[s.disk.Root])
	}
	maps.Copy(u.excused, destroyed)
}

// loseQuorum loses most voters. Some return with their disks after the rebuild, and may have newer data.
func (u *rebuilder) loseQuorum() {
	majority, minority := u.divide()
	s := u.shuffled(majority...)[0]
	u.strike(majority, s)
	if u.oneIn(3) {
		var f rebuildFlags
		for _, other := range majority {
			u.export(other)
			f.From = append(f.From, other.disk)
		}
		u.expect(u.rebuild(f, majority[0]), "quorum-possible")
	}
	for _, other := range majority[u.rng.IntN(len(majority)):] {
		u.wipe(other)
	}
	u.excuseDestroyed()
	if u.oneIn(3) {
		u.shutDown(minority...)
	}
	u.recoverAt(s, u.gather(s))
}

// gather previews a rebuild. If a running member has newer data, it stops the survivors, and returns flags that name them.
func (u *rebuilder) gather(s *station) (f rebuildFlags) {
	var preview rebuildFlags
	preview.DryRun = true
	r := u.rebuild(preview, s)
	if u.expect(r, "planned", "newer-elsewhere"); r.code != "planned" {
		f.From = u.stopOthers(s)
	}
	return f
}

// stopOthers stops the members that run on other machines, and returns their directories.
func (u *rebuilder) stopOthers(s *station) (dirs []datadir.Dir) {
	for _, other := range u.shuffled(s) {
		if other.runs() {
			u.shutDown(other)
			u.export(other)
			dirs = append(dirs, other.disk)
		}
	}
	return dirs
}

// loseDisks loses the disks of all voters. The backups remain, and perhaps a read replica.
func (u *rebuilder) loseDisks() {
	if u.bucket == nil {
		u.saveSnapshot()
	}
	voters := slices.Concat(u.divide())
	u.strike(u.stations, u.shuffled()[0])
	for _, s := range voters {
		u.wipe(s)
	}
	if last := u.stations[len(u.stations)-1]; last.reads && u.bucket != nil && u.oneIn(2) {
		u.wipe(last)
	}
	u.excuseDestroyed()
	forgetful := rebuildFlags{noBackups: true}
	forgetful.Force = u.oneIn(2)
	u.expect(u.rebuild(forgetful, voters...), "no-data")
	if u.bucket != nil {
		u.expect(u.rebuild(rebuildFlags{noIdentity: true}, voters[0]), "unusable-source")
		forgetful.Archive = sealed(bucketLink{bucket: u.unused}, anyKey)
		u.expect(u.rebuild(forgetful, voters[0]), "no-data")
		forgetful.Use = "archive"
		forgetful.Force = false
		u.expect(u.rebuild(forgetful, voters[0]), "no-data")
	}
	u.recoverAt(u.shuffled()[0], rebuildFlags{})
}

// goBack returns the cluster to a revision, a time or a snapshot.
func (u *rebuilder) goBack() {
	f, check := u.chooseState()
	s := u.shuffled()[0]
	u.expect(u.rebuild(f, s), "cluster-serves")
	u.shutDown(u.stations...)
	before := u.writes()
	u.earlier = true
	u.recoverAt(s, f)
	check(s, before)
}

// chooseState returns the flags that choose the present state, and lets clients write on. check checks that the cluster
// of a member has those of the writes that belong to that state, and no later ones.
func (u *rebuilder) chooseState() (f rebuildFlags, check func(*station, []acked)) {
	wanted := u.acknowledged()
	switch {
	case u.bucket == nil:
		u.awaitServing(u.production.members()...)
		u.saveSnapshot()
		f.Use = "snapshot"
	case u.oneIn(2) || u.wrongClocks:
		for _, w := range u.writes() {
			f.Target.Revision = max(f.Target.Revision, w.rev)
		}
	default:
		// The archive dates a write to within a second.
		time.Sleep(1500 * time.Millisecond)
		f.Target.At = time.Now()
	}
	chosen := u.now()
	if u.idle(time.Second); u.bucket != nil {
		u.awaitBackup()
	}
	return f, func(s *station, writes []acked) {
		got := u.awaitKeys(s)
		for _, w := range writes {
			if wanted[w.key] && !got[w.key] || w.began > chosen && got[w.key] {
				u.violate("the cluster has returned to %v; it has %s of %v: %t", chosen, w.key, w.began, got[w.key])
			}
		}
	}
}

// undo takes back a point-in-time recovery on any one machine. No write from before it may be missing, although the
// kept files of that machine may lack some.
func (u *rebuilder) undo() {
	u.goBack()
	if u.awaitStored(u.production); u.failed() {
		return
	}
	givenUp := maps.Clone(u.excused)
	u.awaitServing(u.production.members()...)
	u.shutDown(u.stations...)
	u.earlier = false
	u.undoing = true
	var f rebuildFlags
	f.Undo = true
	f.noBackups = u.oneIn(2)
	s := u.shuffled()[0]
	preview := f
	preview.DryRun = true
	// A member that has just joined may not know yet what its cluster has replaced. The refusal lists the kept files.
	if u.rebuild(preview, s).code == "no-data" {
		f.Undo = false
		f.Use = s.firstFiles().Root
	}
	u.recoverAt(s, f)
	u.excused = u.excused.without(givenUp)
}

// damageMost damages the files of most voters. The intact voters and the archive may lack the last writes.
func (u *rebuilder) damageMost() {
	majority, minority := u.divide()
	s := majority[0]
	u.intact = minority[0]
	u.strike(u.stations, u.intact)
	inWAL := u.oneIn(4)
	if inWAL && u.oneIn(2) && u.damageOldRecords(majority) {
		u.excuseDestroyed()
		// With this copy, the directories would be a quorum if both members could start.
		var f rebuildFlags
		f.From = append(f.From, u.intact.disk)
		u.recoverAt(s, f)
		return
	}
	for _, other := range majority {
		u.export(other)
		if inWAL {
			u.damageWAL(other)
		} else {
			u.damageData(other)
		}
	}
	u.excuseDestroyed()
	alone := rebuildFlags{noBackups: true}
	alone.Force = u.oneIn(2)
	u.expect(u.rebuild(alone, s), "unusable-source")
	var f rebuildFlags
	if u.bucket == nil || u.oneIn(2) {
		f.From = append(f.From, u.intact.disk)
	}
	switch {
	case u.oneIn(4):
		u.recoverAt(u.intact, rebuildFlags{})
	case inWAL:
		u.expect(u.rebuild(f, s), "unusable-source")
		f.Use = s.disk.Root
		if len(u.holds[f.Use]) == 0 {
			// No write had reached the data file.
			u.expect(u.rebuild(f, s), "no-data")
			u.recoverAt(u.intact, rebuildFlags{})
			return
		}
		u.recoverAt(s, f)
	default:
		u.reached(walOntoOtherCopy)
		u.recoverAt(s, f)
	}
}

// damageData inverts a bit of a value in the data file, or destroys the beginning of that file.
func (u *rebuilder) damageData(s *station) {
	s.damagedData = true
	data, err := os.ReadFile(s.disk.Data())
	if u.must(err); err != nil {
		return
	}
	h := drawHarm(u.rng, data, nil, false)
	if h == nil || u.oneIn(2) {
		h = &harm{what: "the meta pages are zeroed", data: make([]byte, 2*os.Getpagesize())}
	}
	u.timeline.add(s.name, "damage in the data file: %s", h.what)
	u.must(h.apply(s.disk.Data()))
}

// damageOldRecords damages the first record in the WAL of each member. It reports whether all data files make up for
// that, so that each directory still has all its writes.
func (u *rebuilder) damageOldRecords(group []*station) bool {
	// The first payload follows the header of the segment and that of its record.
	const firstPayload = 512 + 24
	for _, s := range group {
		u.export(s)
		segments, err := filepath.Glob(filepath.Join(s.disk.WALDir(), "*.wal"))
		u.must(err)
		h := harm{at: firstPayload, data: []byte("bad")}
		u.must(h.apply(segments[0]))
		u.timeline.add(s.name, "damage in the first record of the WAL")
		at, err := backend.PositionOf(s.disk.Data())
		u.must(err)
		var damaged *wal.RestError
		if _, err := wal.Read(vfs.OS(), s.disk.WALDir()); !errors.As(err, &damaged) {
			return false
		}
		if _, err := damaged.Continuing(at.Index, at.Term); err != nil {
			return false
		}
	}
	return true
}

// damageWAL makes the WAL unreadable, so that only the writes in the data file remain.
func (u *rebuilder) damageWAL(s *station) {
	s.unreadableWAL = true
	segments, err := filepath.Glob(filepath.Join(s.disk.WALDir(), "*.wal"))
	u.must(err)
	for _, path := range segments {
		h := harm{at: 16, data: []byte("damaged")}
		u.must(h.apply(path))
	}
	if _, err := wal.Read(vfs.OS(), s.disk.WALDir()); err == nil {
		u.violate("sim: the damaged WAL of %s is still readable", s.name)
	}
	u.timeline.add(s.name, "damage in the WAL")
	u.holds[s.disk.Root] = u.keysOfFile(s.disk.Data())
}

// splitBrain rebuilds behind a partition, where nothing shows that the cluster serves. Then either side is given up.
func (u *rebuilder) splitBrain() {
	u.split = true
	majority, minority := u.divide()
	s := minority[0]
	u.isolate(s.member)
	u.shutDown(s)
	u.expect(u.rebuild(rebuildFlags{noBackups: true}, s), "done")
	u.startRebuilt(s)
	u.awaitServing(membersAt(majority)...)
	u.idle(time.Second)
	u.mend()
	u.idle(time.Second)
	u.awaitServing(s.member, majority[0].member)
	u.expect(u.rejoin(nil, true, u.shuffled()[0])[0], "several-clusters")
	if u.oneIn(2) {
		u.shutDown(u.shuffled(s)...)
		u.preferTimeline(s)
		u.rejoinAll(s)
	} else if u.prepare(majority[0], s) {
		u.preferTimeline(majority[0])
		u.boot(s.member)
	}
}

// preferTimeline chooses the cluster of a member in the archive, like coordd backup choose.
func (u *rebuilder) preferTimeline(winner *station) {
	if u.bucket == nil || u.failed() {
		return
	}
	// The last requests of the other side reach the bucket.
	time.Sleep(time.Second)
	catalog, err := sealed(bucketLink{bucket: u.bucket}, anyKey).Load(u.stop)
	if u.must(err); err != nil {
		return
	}
	for _, c := range catalog.Clusters {
		if c.Origin == winner.running().Origin() {
			_, err := catalog.Prefer(u.stop, c.Windows[len(c.Windows)-1].End())
			u.must(err)
		}
	}
}
