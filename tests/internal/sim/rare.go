package sim

import (
	"fmt"
	"strings"

	"github.com/coordd/coordd/raftnode"
)

// combination is a rare state that runs must reach, or their checks prove nothing about it.
type combination int

const (
	changeOvertaken combination = iota
	changeWhileWALHangs
	changeWhileDataHang
	writeRepeated
	outcomeDropped
	acknowledgedLost
	wasQuarantined
	splitAlarm
	onlyCopyKept
	successorWithUsers
	intruderQuarantined
	copyHeld
	copyTookOver
	quickElection
	renewedAfterElection
	readUnderOldLeader
	killedBelowTheLevel
	indexLoaded
	entriesFromDisk
	heldAcrossRestart
	leaderChangedInCatchUp
	holdTooCostly
	holdWithoutRoom
	holdUnreadable
	archiveGap
	archiveExpired
	archiveAmbiguous
	verdictBad
	autoRestoreWaits
	replicaSurvives
	successorNoted
	successorBehindNames
	startWithoutArchive
	neighbourAtFreedAddress
	drillAtAddressOfSnapshot
	stagingRefreshed
	stagingChosen
	namesakeServes
	automaticRestore
	recoveredFromReplica
	quotaReached
	replicaInstalls
	leaderPreferred
	leaderUnfit
	leaderSilent
	removalPostponed
	removalPaused
	coldFetch
	damagedWhileRunning
	twoDamaged
	damageReplaced
	rebuiltEverywhere
	rebuiltOnWrongMachine
	rejoinedWithoutRebuilt
	walOntoOtherCopy
	wipedMembersServe
	snapshotOfStaging
	rebuiltMemberLost
	orderInterrupted
	ordersDiffer
	orderMeetsLostWrites
	spentOrderAlone
	spentOrderOnEmptyDisks
	secondOrder
	wipedWithoutBucket
	snapshotAheadOfArchive
	oneBackupLeft
	keeperStartsLast
	keeperMeetsEmptyCluster
	rebuildAbandoned
	cloneBesideLaggard
	cloneOverruled
	releasedLockEnded
	releasedLockKept
	restoredUnderSameID
	combinations // their number
)

var combinationNames = [combinations]string{
	changeOvertaken:      "snapshot while a change of members is queued",
	changeWhileWALHangs:  "change of members while a WAL hangs",
	changeWhileDataHang:  "change of members while a data file hangs",
	acknowledgedLost:     "old copy lacks entries that it has acknowledged",
	wasQuarantined:       "member stands aside",
	splitAlarm:           "two clusters with the alarm",
	onlyCopyKept:         "write that only one disk has",
	successorWithUsers:   "successor with authentication",
	intruderQuarantined:  "written founder yields to the majority",
	copyHeld:             "copy waits while its original is down",
	copyTookOver:         "copy starts first, and is undone",
	quickElection:        "quick election",
	renewedAfterElection: "old leader renews after a quick election",
	readUnderOldLeader:   "follower of a replaced leader is asked to read",
	killedBelowTheLevel:  "leader killed while the format level is held",
	writeRepeated:        "write that is answered twice",
	outcomeDropped:       "write whose outcome was dropped",
	indexLoaded:          "start from a saved index",
	replicaInstalls:      "serving replica gets a snapshot",
	leaderPreferred:      "leader hands over to a higher priority",
	leaderUnfit:          "leader hands over to a fitter voter",
	leaderSilent:         "majority finds the leader silent",
	quotaReached:         "put that a quota refuses",

	entriesFromDisk:        "member gets entries from disk",
	heldAcrossRestart:      "held segments outlast a restart",
	leaderChangedInCatchUp: "leader changes during a catch-up",
	holdTooCostly:          "hold ends at the cost of a snapshot",
	holdWithoutRoom:        "hold ends on a full disk",
	holdUnreadable:         "hold ends at a damaged or hanging segment",

	removalPostponed: "compaction is postponed",
	removalPaused:    "compaction pauses for the WAL",
	coldFetch:        "rows are fetched from a cold file",

	damagedWhileRunning: "data file of a running member is damaged",
	twoDamaged:          "two members are damaged at once",
	damageReplaced:      "damaged member gets the data of another one",

	archiveGap:       "archive goes on after a gap",
	archiveExpired:   "retention deletes a base",
	archiveAmbiguous: "time that fits two states of the archive",
	verdictBad:       "bad verdict on the archive",
	autoRestoreWaits: "founders doubt their archive",
	replicaSurvives:  "replica is ahead of the archive",

	successorNoted:       "old disk stands aside for a successor that is down",
	successorBehindNames: "old disk stands aside for a successor behind its names",
	startWithoutArchive:  "start while the archive hangs",

	neighbourAtFreedAddress:  "unrelated cluster takes a freed address",
	drillAtAddressOfSnapshot: "drill at a freed address that its snapshot lists",
	stagingRefreshed:         "staging is refreshed",
	stagingChosen:            "refresh from another generation needs a choice",
	namesakeServes:           "unrelated cluster has the name and address of a member",
	automaticRestore:         "automatic restore beside other clusters",
	recoveredFromReplica:     "recovery from a read replica",

	rebuiltEverywhere:      "rebuild on all machines without --on",
	rebuiltOnWrongMachine:  "second rebuild on a machine with newer data",
	rejoinedWithoutRebuilt: "prepared members start while the rebuilt one is down",
	walOntoOtherCopy:       "rebuild on a machine with a damaged data file",
	wipedMembersServe:      "wiped members serve before the rebuild",
	snapshotOfStaging:      "rebuild meets a snapshot of another cluster",
	rebuiltMemberLost:      "rebuilt member loses its disk",

	orderInterrupted:       "member with an order crashes while it replaces its files",
	ordersDiffer:           "members have different orders",
	orderMeetsLostWrites:   "member with an order keeps writes that the rebuild lacks",
	spentOrderAlone:        "wiped member with a spent order reaches nobody",
	spentOrderOnEmptyDisks: "all members are wiped, and have a spent order",
	secondOrder:            "second order replaces the result of the first",

	wipedWithoutBucket:      "wiped members cannot reach their bucket",
	snapshotAheadOfArchive:  "automatic restore waits for a later snapshot",
	oneBackupLeft:           "wiped members have only the snapshots of one machine",
	keeperStartsLast:        "wiped members start before the one that has the backups",
	keeperMeetsEmptyCluster: "member with backups meets a cluster that has begun empty",
	rebuildAbandoned:        "rebuilt cluster is given up, and leaves its backups",
	cloneBesideLaggard:      "clone meets only members that lack writes",
	cloneOverruled:          "operator lets a clone vote",

	releasedLockEnded:   "restore ends the session of a lock that was released",
	releasedLockKept:    "restore that keeps the leases brings back a released lock",
	restoredUnderSameID: "restored cluster has the id of an earlier one",
}

// Rare counts how often each rare combination was reached.
type Rare [combinations]int

// Missing returns the names of the combinations that were not reached.
func (r Rare) Missing() (names []string) {
	for i, n := range r {
		if n == 0 {
			names = append(names, combinationNames[i])
		}
	}
	return names
}

// String returns the counts with their names.
func (r Rare) String() string {
	var parts []string
	for i, n := range r {
		parts = append(parts, fmt.Sprintf("%s: %d", combinationNames[i], n))
	}
	return "[" + strings.Join(parts, "; ") + "]"
}

func (c *cluster) reached(x combination) { c.count(func(s *Stats) { s.Rare[x]++ }) }

// timesReached returns how often a combination was reached so far.
func (c *cluster) timesReached(x combination) (n int) {
	c.count(func(s *Stats) { n = s.Rare[x] })
	return n
}

// onLogLine is called with the message of each line that the member logs.
func (m *member) onLogLine(message string) {
	switch {
	case message == "applying snapshot" && m.stalls.atInstall.Swap(false):
		m.stalls.data.Store(true)
	case message == "skipped a change of members that a newer snapshot includes":
		m.c.reached(changeOvertaken)
	case message == "a quick election has replaced the leader":
		m.c.reached(quickElection)
	case message == "applied snapshot" && m.replica && m.stands() == belongs:
		m.c.reached(replicaInstalls)
	case strings.HasPrefix(message, "transferring leadership to a voter with a higher priority"):
		m.c.reached(leaderPreferred)
	case strings.HasPrefix(message, "transferring leadership to a healthier voter"):
		m.c.reached(leaderUnfit)
	case message == "a majority hears nothing from the leader":
		m.c.reached(leaderSilent)
	case strings.HasPrefix(message, "postponed the rest of a compaction"):
		m.c.reached(removalPostponed)
	case strings.HasPrefix(message, "a compaction waits because fsyncs of the WAL"):
		m.c.reached(removalPaused)
	case strings.HasPrefix(message, "replaced the data of this member"):
		m.c.reached(damageReplaced)
	case message == "loaded the saved index":
		m.c.reached(indexLoaded)
	case message == "sending entries from disk to a member that is behind":
		m.c.reached(entriesFromDisk)
	case strings.HasSuffix(message, string(raftnode.EndCost)):
		m.c.reached(holdTooCostly)
	case strings.HasSuffix(message, string(raftnode.EndDisk)):
		m.c.reached(holdWithoutRoom)
	case strings.HasSuffix(message, string(raftnode.EndUnreadable)):
		m.c.reached(holdUnreadable)
	case message == "this member stands aside":
		m.c.reached(wasQuarantined)
	case strings.HasPrefix(message, "this member lacks entries that it has acknowledged"):
		m.c.reached(acknowledgedLost)
	}
	m.c.onLogLine(message)
}
