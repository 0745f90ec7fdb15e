package sim

// This file has the drill in which older copies of disks run at new addresses while their originals are down.

import (
	"slices"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/splitbrain"
)

// cloner is an operator who starts clones. No disk is lost, so only the command overrule may cost a write.
type cloner struct {
	*rebuilder
	// The voters have three roles. The laggards miss writes, which the originals and the witnesses acknowledge. With the
	// clones of the originals, the laggards would be a majority.
	originals, witnesses, laggards []*station
	clones                         []*station
	// witnessed is true if a witness has run beside the clones, so that they may have taken over.
	witnessed bool
}

// Cloned runs the drill of clones for a seed. It must be called in a testing/synctest bubble.
func Cloned(seed uint64, dir string) *Result {
	return runRebuilder(seed, dir, "clones", "the originals are down", func(r *rebuilder) {
		r.votersOnly = true
		r.wrongClocks = true
		if !r.install(seed%2 == 0, false) {
			return
		}
		u := newCloner(r)
		tookOver := u.oneIn(3)
		if tookOver {
			u.takeOver()
		}
		u.startClones()
		if !tookOver && u.oneIn(4) {
			u.overrule()
			return
		}
		u.disturb()
		u.endClones()
	})
}

// newCloner gives out the roles, and copies the disks of the originals while they run.
func newCloner(r *rebuilder) *cloner {
	majority, minority := r.divide()
	copied := 1 + r.rng.IntN(len(majority)-1)
	u := &cloner{
		rebuilder: r,
		originals: majority[:copied],
		witnesses: majority[copied:],
		laggards:  minority,
	}
	for i, c := range u.makeClones(membersAt(u.originals)) {
		// Each machine needs its own id in the network.
		c.id = uint64(1000 + c.i)
		h := &host{member: c.member, title: u.originals[i].title}
		u.drawClock(h)
		u.configure(u.production, true, h)
		u.clones = append(u.clones, newStation(h, false))
		u.wg.Go(func() { u.keepUsing(h.member) })
	}
	return u
}

// takeOver lets the clones replace their originals beside a leader. From then on, the originals are the older copies.
func (u *cloner) takeOver() {
	u.timeline.add("fault", "begins: clones take over")
	for i, s := range u.originals {
		u.crash(s.member)
		u.boot(u.clones[i].member)
		u.production.hosts[slices.Index(u.production.hosts, s.host)] = u.clones[i].host
		u.awaitStored(u.production)
	}
	// The new addresses reach the disks of all members.
	u.idle(time.Second)
	u.originals, u.clones = u.clones, u.originals
}

// leaveBehind lets the majority acknowledge writes that neither the clones nor the laggards have, and then stops it.
func (u *cloner) leaveBehind() {
	u.idle(time.Second / 2)
	if u.oneIn(2) {
		u.isolate(membersAt(u.laggards)...)
	} else {
		u.shutDown(u.laggards...)
	}
	majority := membersAt(slices.Concat(u.originals, u.witnesses))
	u.awaitServing(majority...)
	u.crash(majority...)
	u.mend()
}

// startClones starts the clones and the laggards while all members with the latest writes are down.
func (u *cloner) startClones() {
	u.leaveBehind()
	u.timeline.add("fault", "begins: clones start")
	u.startAll(slices.Concat(u.clones, u.laggards)...)
	if u.oneIn(2) {
		u.reached(cloneBesideLaggard)
		u.watch(meetingTime)
	}
}

// overrule gives up the members that are down, and lets the clones vote. Their cluster must serve then.
func (u *cloner) overrule() {
	u.watch(meetingTime)
	u.reached(cloneOverruled)
	for _, s := range u.clones {
		var err error
		s.set(func() { _, err = splitbrain.Overrule(s.mem, s.memberDir()) })
		u.must(err)
	}
	u.awaitServing(membersAt(slices.Concat(u.clones, u.laggards))...)
}

// disturb lets the witnesses come and go, restarts members, and cuts links.
func (u *cloner) disturb() {
	running := slices.Concat(u.clones, u.laggards, u.witnesses)
	for range 2 + u.rng.IntN(4) {
		s := running[u.rng.IntN(len(running))]
		switch u.rng.IntN(4) {
		case 0:
			u.cutWitnesses()
			u.startAll(u.witnesses...)
		case 1:
			u.mend()
			u.startAll(running...)
		case 2:
			u.isolate(s.member)
		default:
			u.crash(s.member)
			u.startAll(slices.Concat(u.clones, u.laggards)...)
		}
		u.witnessed = u.witnessed || slices.ContainsFunc(u.witnesses, (*station).runs)
		u.watch(time.Duration(u.rng.Int64N(int64(5 * time.Second))))
	}
}

// cutWitnesses blocks the links between the witnesses and the laggards. The clones reach both.
func (u *cloner) cutWitnesses() {
	among := func(group []*station, id uint64) bool {
		return slices.ContainsFunc(group, func(s *station) bool { return s.id == id })
	}
	u.timeline.add("fault", "the witnesses and the laggards cannot reach each other")
	u.network.set(func() {
		u.network.cuts[0] = func(from, to uint64) bool {
			return among(u.witnesses, from) && among(u.laggards, to) || among(u.laggards, from) && among(u.witnesses, to)
		}
	})
}

// watch checks for a while that each member that serves has all acknowledged writes.
func (u *cloner) watch(limit time.Duration) {
	u.await(limit, func() bool {
		for _, s := range slices.Concat(u.clones, u.witnesses, u.laggards) {
			owed := u.acknowledged()
			u.checkHas(s, owed, s.servedKeys(true))
		}
		time.Sleep(time.Second / 2)
		return false
	})
}

// checkHas checks the keys that a member has served, which are nil if it has not.
func (u *cloner) checkHas(s *station, owed, got keySet) {
	if lost := owed.without(got); got != nil && len(lost) > 0 {
		u.violate("%s at %s has lost writes without a choice, although all disks are intact: %v", s.name, s.url, lost)
	}
}

// endClones stops the clones, and starts all other members. Those that were never cloned must serve.
//
// Nothing can stop originals that have a quorum with members that have missed the move. If there may be such members,
// they first learn of it from the others.
func (u *cloner) endClones() {
	u.timeline.add("fault", "begins: the originals return")
	u.crash(membersAt(u.clones)...)
	u.mend()
	others := slices.Concat(u.witnesses, u.laggards)
	if u.witnessed && slices.ContainsFunc(others, u.mayMissMove) {
		u.startAll(others...)
		u.awaitAllWrites(others)
	}
	u.startAll(slices.Concat(u.originals, others)...)
	u.awaitAllWrites(others)
}

// mayMissMove reports whether a member is down, or does not list the addresses of all clones.
func (u *cloner) mayMissMove(s *station) bool {
	n, life := s.live()
	if n == nil {
		return true
	}
	list, _ := n.MemberList(life, false) // cannot fail
	return slices.ContainsFunc(u.clones, func(clone *station) bool {
		return !slices.ContainsFunc(list, func(m *rpcpb.Member) bool { return slices.Contains(m.PeerURLs, clone.url) })
	})
}

// awaitAllWrites checks that each member of a group serves, and has all acknowledged writes.
func (u *cloner) awaitAllWrites(group []*station) {
	for _, s := range group {
		owed := u.acknowledged()
		u.checkHas(s, owed, u.awaitKeys(s))
	}
}
