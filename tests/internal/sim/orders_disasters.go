package sim

// This file has the situations in which an operator gives an order.

import "slices"

var orderDisasters = []struct {
	name string
	play func(*orderer)
}{
	{"lost quorum", (*orderer).loseQuorum},
	{"lost disks", (*orderer).loseDisks},
	{"point-in-time recovery", (*orderer).goBack},
	{"damage on most members", (*orderer).damageMost},
	{"wiped members serve", (*orderer).beginEmpty},
}

// loseQuorum loses most voters. Some of them keep their disks, and may have newer data than the survivors.
func (u *orderer) loseQuorum() {
	majority, _ := u.divide()
	u.strike(majority, u.shuffled(majority...)[0])
	u.wipeAll(majority[u.rng.IntN(len(majority)):])
	u.recoverByOrder(rebuildFlags{})
}

// wipeAll gives machines that are down empty disks.
func (u *orderer) wipeAll(group []*station) {
	for _, s := range group {
		u.wipe(s)
	}
	u.excuseDestroyed()
}

// loseDisks loses the disks of all voters. The backups remain, and perhaps a read replica.
func (u *orderer) loseDisks() {
	u.strike(u.stations, u.shuffled()[0])
	lost := u.stations
	if u.oneIn(2) {
		lost = slices.Concat(u.divide())
	}
	u.wipeAll(lost)
	u.recoverByOrder(rebuildFlags{})
}

// goBack returns a cluster that serves to a revision, a time or a snapshot.
func (u *orderer) goBack() {
	f, check := u.chooseState()
	before := u.writes()
	if u.recoverByOrder(f); !u.failed() {
		check(u.stations[0], before)
	}
}

// damageMost damages the data files of most voters. The intact voters and the archive may lack the last writes.
func (u *orderer) damageMost() {
	majority, minority := u.divide()
	u.intact = minority[0]
	u.strike(u.stations, u.intact)
	u.excuseDestroyed()
	for _, s := range majority {
		u.damageData(s)
	}
	u.recoverByOrder(rebuildFlags{})
}

// beginEmpty wipes enough voters to bootstrap again. They serve and take writes before the operator comes.
func (u *orderer) beginEmpty() {
	wiped, rest := u.divide()
	if u.production.join || u.oneIn(3) {
		wiped = slices.Concat(wiped, rest)
	}
	u.strike(u.stations, u.shuffled()[0])
	u.wipeAll(wiped)
	if u.serveEmpty(wiped, u.shuffled(wiped...)); u.failed() {
		return
	}
	u.noteCluster(wiped[0])
	u.recoverByOrder(rebuildFlags{})
}
