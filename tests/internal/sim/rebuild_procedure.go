package sim

// This file has the procedure of the manual, with the slips of a tired operator between its steps.

import (
	"slices"
	"time"
)

// shutDown ends the processes of members, in an orderly way or not.
func (u *rebuilder) shutDown(group ...*station) {
	for _, s := range group {
		if s.running() == nil {
			// An orderly stop would wait until the member has found its cluster.
			u.crash(s.member)
		} else {
			u.halt(s.host)
		}
	}
}

// startAll starts those of the members that are down.
func (u *rebuilder) startAll(group ...*station) {
	u.boot(membersAt(slices.DeleteFunc(slices.Clone(group), (*station).runs))...)
}

// slipWhileServing sometimes runs the commands on a stopped member of a healthy cluster.
func (u *rebuilder) slipWhileServing() {
	if !u.oneIn(4) {
		return
	}
	all := u.shuffled()
	s := all[0]
	u.shutDown(s)
	var forced rebuildFlags
	forced.Force = true
	// The others may still be electing a leader.
	u.expect(u.rebuild(forced, s), "cluster-serves")
	u.expect(u.rebuild(rebuildFlags{noSecret: true}, s), "unclear-answer")
	u.awaitServing(membersAt(all[1:])...)
	u.expect(u.rejoin(all[1], true, s)[0], "already-done")
	u.boot(s.member)
	u.awaitServing(s.member)
}

// recoverAt rebuilds on one machine, and lets all others rejoin.
func (u *rebuilder) recoverAt(s *station, f rebuildFlags) {
	if u.oneIn(3) {
		u.expect(u.rejoin(nil, u.oneIn(2), u.shuffled()[0])[0], "no-cluster")
	}
	if s.runs() {
		u.expect(u.rebuild(f, s), "member-runs")
		u.shutDown(s)
	}
	if u.oneIn(4) {
		preview := f
		preview.DryRun = true
		u.expect(u.rebuild(preview, s), "planned")
	}
	group := []*station{s}
	if u.oneIn(2) {
		group = append(group, u.shuffled(s)...)
		// Without --on, the operator confirms the plan in each terminal, and then starts only one member.
		if len(f.From) > 0 || f.Use != "" || f.Undo || u.oneIn(2) {
			f.On = s.title
		} else {
			u.reached(rebuiltEverywhere)
		}
	}
	u.expect(u.rebuild(f, group...), "done")
	if u.oneIn(3) {
		u.expect(u.rebuild(f, group...), "already-done")
	}
	if u.startRebuilt(s) {
		u.slipAfterRebuild(s, f)
		u.rejoinAll(s)
	}
}

// startRebuilt starts a rebuilt member, and checks that it uses no revision again.
func (u *rebuilder) startRebuilt(s *station) bool {
	if u.failed() {
		return false
	}
	u.excused = u.excused.without(u.holds[s.disk.Root])
	u.since = u.now()
	u.boot(s.member)
	// Only a correct clock is above the revisions of lost writes.
	if u.awaitServing(s.member) && !u.wrongClocks {
		u.checkRevisions(s.member)
	}
	return !u.failed()
}

// slipAfterRebuild sometimes rebuilds again, on the same machine or another one, after the rebuilt member has served.
func (u *rebuilder) slipAfterRebuild(s *station, f rebuildFlags) {
	other := u.shuffled(s)[0]
	hasData := len(u.holds[other.disk.Root]) > 0
	if u.oneIn(3) && !s.reads {
		var forced rebuildFlags
		forced.Force = true
		u.expect(u.rebuild(forced, other), "already-rebuilt")
	}
	if !u.oneIn(3) {
		return
	}
	archived := u.bucket != nil && u.awaitBackup()
	u.shutDown(s, other)
	u.expect(u.rebuild(f, s), "already-rebuilt", "quorum-possible", "undecided", "unusable-source")
	if archived && hasData && !other.rebuilt {
		u.expect(u.rebuild(rebuildFlags{}, other), "already-rebuilt")
	}
	u.expect(u.rejoin(nil, true, other)[0], "no-cluster")
	u.boot(s.member)
	u.awaitServing(s.member)
}

// rejoinAll lets all other machines join a rebuilt member, one after another or all at once.
func (u *rebuilder) rejoinAll(winner *station) {
	others := u.shuffled(winner)
	if u.oneIn(3) {
		for _, s := range others {
			if !u.prepare(winner, s) {
				return
			}
			u.admit(winner, s)
		}
		return
	}
	if !u.prepare(winner, others...) {
		return
	}
	if u.oneIn(2) {
		for _, r := range u.rejoin(winner, false, u.stations...) {
			u.expect(r, "already-done")
		}
	}
	if u.oneIn(2) {
		u.startWithout(winner, others)
	} else if u.oneIn(2) {
		u.boot(membersAt(others)...)
	}
	for _, s := range others {
		u.admit(winner, s)
	}
}

// admit starts a prepared member unless it runs, and waits until it serves.
func (u *rebuilder) admit(winner, s *station) {
	if !s.runs() {
		u.boot(s.member)
	}
	// A rebuilt read replica that its source does not list takes the place of one voter. Without --join, the last one
	// is told to repeat the rejoin.
	surplus := winner.reads && !u.production.join && !u.await(autoRestoreTime, func() bool { return s.running() != nil })
	if surplus && u.prepare(winner, s) {
		u.boot(s.member)
	}
	u.awaitServing(s.member)
}

// prepare runs rejoin on machines, and deals with its refusals. It reports whether their members are to be started.
// They are not if the operator has begun again on one of them.
func (u *rebuilder) prepare(winner *station, group ...*station) bool {
	if i := slices.IndexFunc(group, (*station).runs); i >= 0 && !u.split {
		u.expect(u.rejoin(winner, true, group[i])[0], "member-runs")
	}
	u.shutDown(group...)
	u.awaitServing(winner.member)
	for _, r := range u.rejoin(winner, false, group...) {
		switch {
		case r.code == "lost-writes" && u.wrongClocks && (u.earlier || u.undoing && !u.hasMoreKept(r.at, winner)):
			// Writes that the operator has given up may be dated after the rebuild.
			r = u.rejoin(winner, true, r.at)[0]
		case r.code == "done" || u.earlier:
		case !u.expect(r, "lost-writes", "unrelated"):
		case u.undoing && r.code == "lost-writes":
			if !u.hasMoreKept(r.at, winner) {
				u.violate("rejoin refuses on %s, although the cluster has all its kept writes: %v", r.at.name, r.err)
			}
			u.beginAgain(r.at, r.at.firstFiles().Root)
			return false
		case r.at.beganEmpty:
			r = u.rejoin(winner, true, r.at)[0]
		// Without its WAL, a data file does not show whether its last entries were writes.
		case !u.split && !r.at.unreadableWAL && len(u.holds[r.at.disk.Root].without(u.awaitKeys(winner))) == 0:
			u.violate("rejoin refuses on %s, although the cluster has all its writes: %v", r.at.name, r.err)
		case !u.split && !r.at.unreadableWAL && !u.oneIn(4):
			u.beginAgain(r.at, r.at.disk.Root)
			return false
		default:
			r = u.rejoin(winner, true, r.at)[0]
		}
		u.expect(r, "done")
	}
	return !u.failed()
}

// hasMoreKept reports whether the files that a machine had before any command have writes that a cluster lacks.
func (u *rebuilder) hasMoreKept(s, winner *station) bool {
	return len(u.holds[s.firstFiles().Root].without(u.awaitKeys(winner))) > 0
}

// beginAgain follows the advice of rejoin on a machine that has newer files than the one that was rebuilt.
func (u *rebuilder) beginAgain(s *station, files string) {
	u.reached(rebuiltOnWrongMachine)
	u.split = true
	u.shutDown(u.stations...)
	var f rebuildFlags
	f.Use = files
	if s.damagedData {
		// Its WAL needs intact data to continue.
		f.From = append(f.From, u.intact.firstFiles())
	}
	r := u.rebuild(f, s)
	if r.code == "already-rebuilt" {
		// The refusal asks whether the other cluster is unwanted and stopped.
		f.Force = true
		r = u.rebuild(f, s)
	}
	if u.expect(r, "done") && u.startRebuilt(s) {
		u.rejoinAll(s)
	}
}

// startWithout starts the prepared members while the rebuilt one is down. They must not begin without it.
func (u *rebuilder) startWithout(winner *station, others []*station) {
	u.reached(rejoinedWithoutRebuilt)
	u.shutDown(winner)
	u.expect(u.rebuild(rebuildFlags{}, others[0]), "already-rebuilt")
	for _, s := range others {
		// A member that was added through the client API exits after a while, and its supervisor starts it again.
		s.set(func() { s.mayStop = s.enrolled })
		u.boot(s.member)
	}
	time.Sleep(autoRestoreTime)
	for _, s := range others {
		if s.running() != nil {
			u.violate("%s has begun another cluster while the rebuilt member was down", s.name)
		}
		s.set(func() { s.mayStop = false })
	}
	u.boot(winner.member)
}
