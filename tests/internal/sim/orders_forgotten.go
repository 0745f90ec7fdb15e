package sim

// This file has what happens to a cluster whose members still have the order that has created it.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/recovery/order"
	"github.com/coordd/coordd/server"
)

// unreachedRevision is above the revisions of all simulated clusters.
const unreachedRevision = 1 << 52

var afterOrder = []struct {
	name string
	play func(*orderer)
}{
	{"members restart", (*orderer).restartSome},
	{"a member is wiped", (*orderer).wipeOne},
	{"a member is wiped, and reaches nobody", (*orderer).wipeAlone},
	{"all members are wiped", (*orderer).wipeEveryone},
	{"the quorum is lost again", (*orderer).loseQuorumAgain},
	{"the members get the order of another cluster", (*orderer).setForeignOrder},
}

// forget leaves the order in the settings through a few events.
func (u *orderer) forget() {
	for range 1 + u.rng.IntN(2) {
		if u.failed() {
			return
		}
		event := afterOrder[u.rng.IntN(len(afterOrder))]
		u.timeline.add("fault", "begins: %s", event.name)
		event.play(u)
	}
}

// restartSome stops some or all members, and then starts them.
func (u *orderer) restartSome() {
	group := u.shuffled()[u.rng.IntN(len(u.stations)):]
	u.shutDown(group...)
	u.boot(membersAt(group)...)
	u.checkWhole()
}

// loseDisk wipes a member of a cluster that serves. Whatever its order, it cannot return by itself without --join, or
// if it was a voter with the settings of a read replica.
func (u *orderer) loseDisk(s *station) {
	u.crash(s.member)
	u.wipe(s)
	s.needsCommand = !u.production.join || s.promoted
	s.set(func() { s.mayStop = s.needsCommand })
}

// anyVoterBut returns a voter other than s.
func (u *orderer) anyVoterBut(s *station) *station {
	others := u.shuffled(s)
	return others[slices.IndexFunc(others, func(other *station) bool { return !other.reads })]
}

func (u *orderer) wipeOne() {
	s := u.shuffled()[0]
	u.loseDisk(s)
	u.gatherAll(u.anyVoterBut(s))
}

// wipeAlone wipes the member that the order tells to rebuild. It starts while the others are down or cut off, and
// perhaps with no backup of their cluster.
func (u *orderer) wipeAlone() {
	u.reached(spentOrderAlone)
	s := u.named(u.last)
	if u.loseDisk(s); !u.oneIn(4) {
		u.deleteScheduled()
	}
	if u.oneIn(2) {
		u.shutDown(u.shuffled(s)...)
	} else {
		u.isolate(s.member)
	}
	u.boot(s.member)
	time.Sleep(autoRestoreTime)
	u.mend()
	u.gatherAll(u.anyVoterBut(s))
}

// deleteScheduled deletes the snapshots that the members have saved, and keeps those of the operator.
func (u *orderer) deleteScheduled() {
	paths, err := filepath.Glob(filepath.Join(u.dir, "*.db"))
	u.must(err)
	for _, path := range paths {
		if u.holds[path] == nil {
			u.must(os.Remove(path))
		}
	}
}

// wipeEveryone leaves only a backup to show that the order is spent.
func (u *orderer) wipeEveryone() {
	u.reached(spentOrderOnEmptyDisks)
	if u.bucket == nil {
		u.saveNextSnapshot()
	}
	u.strike(u.stations, u.shuffled()[0])
	surplus := slices.ContainsFunc(u.stations, func(s *station) bool { return s.reads && s.rebuilt })
	u.wipeAll(u.stations)
	restores := u.bucket != nil && u.production.join
	switch {
	case !restores:
		u.boot(membersAt(u.shuffled())...)
		time.Sleep(autoRestoreTime)
		u.recoverAgain()
	case surplus:
		// The cluster has had more voters than --expect says, so --backup-restore would refuse.
		u.recoverAgain()
	case u.last.Seen == unreachedRevision:
		// No backup shows the cluster of this order or a later one, so the members wait, and advise to remove it.
		u.boot(membersAt(u.shuffled())...)
		time.Sleep(autoRestoreTime)
		u.allowNew()
		u.restart(nil, u.shuffled()...)
		u.checkWhole()
	default:
		u.allowNew()
		u.boot(membersAt(u.shuffled())...)
		u.checkWhole()
	}
}

// saveNextSnapshot adds a snapshot to the --backup-dir, and keeps the earlier ones.
func (u *orderer) saveNextSnapshot() {
	u.saved++
	path := filepath.Join(u.dir, fmt.Sprintf("coordd-200002%02dT000000Z-%d.db", u.saved, u.saved))
	u.call(u.production, "save a snapshot", func(ctx context.Context, n *server.Node) error {
		return save(ctx, n, path)
	})
	u.snapshot = path
	u.holds[path] = u.keysOfFile(path)
}

// loseQuorumAgain wipes most voters, which may start before the operator comes.
func (u *orderer) loseQuorumAgain() {
	majority, _ := u.divide()
	u.strike(majority, u.shuffled(majority...)[0])
	for _, s := range majority {
		u.loseDisk(s)
	}
	if u.excuseDestroyed(); u.oneIn(2) {
		u.boot(membersAt(majority)...)
		time.Sleep(autoRestoreTime)
	}
	u.recoverAgain()
}

// recoverAgain replaces the result of an order, with a second one or with the commands.
func (u *orderer) recoverAgain() {
	if u.oneIn(2) {
		u.reached(secondOrder)
		for _, s := range u.stations {
			s.needsCommand = false
		}
		u.recoverByOrder(rebuildFlags{})
		return
	}
	u.allowNew()
	u.shutDown(u.stations...)
	winner := u.richest()
	if u.rebuildByRefusals(winner, rebuildFlags{}); !u.startRebuilt(winner) {
		return
	}
	for _, s := range u.shuffled(winner) {
		s.needsCommand = true
		u.rejoinBeside(winner, s)
		u.boot(s.member)
	}
	u.gatherAll(winner)
}

// setForeignOrder restarts all members with an order of a cluster that has never run here, and wipes one of them.
func (u *orderer) setForeignOrder() {
	u.last = &order.Order{On: u.shuffled()[0].title, Clusters: []uint64{1 + u.rng.Uint64N(1<<62)}, Seen: 1}
	if u.oneIn(2) {
		u.last.Seen = unreachedRevision
	}
	u.restart(u.last, u.shuffled()...)
	if u.checkWhole(); !u.failed() {
		u.wipeOne()
	}
}
