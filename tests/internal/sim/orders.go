package sim

// This file sets up the drill of orders, and watches which clusters the members with an order serve.

import (
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	disklayout "github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/recovery/order"
	"github.com/coordd/coordd/server"
)

// orderer is an operator who gets a cluster through disasters with the setting --rebuild, and forgets to remove it.
type orderer struct {
	*rebuilder
	// last is the latest order that all members have got.
	last *order.Order
	// visible has the keys that the member of that order can see when it rebuilds.
	visible keySet
	// former has the origins that were known when the operator began to wait for the next cluster.
	former map[uint64]bool

	mu sync.Mutex // guards the fields below
	// given has the order in the settings of each machine, and inForce that of its latest life.
	given, inForce map[*station]*order.Order
	// cutAfter has the number of file operations after which the next life of a machine loses power.
	cutAfter map[*station]int
	// known has the origins of the clusters that the operator has wanted or found.
	known map[uint64]bool
	// expectsNew is set while the operator waits for one more cluster.
	expectsNew bool
}

// Orders runs the drill of orders for a seed. It must be called in a testing/synctest bubble.
func Orders(seed uint64, dir string) *Result {
	disaster := orderDisasters[seed%uint64(len(orderDisasters))]
	round := seed / uint64(len(orderDisasters))
	return runRebuilder(seed, dir, "orders", disaster.name, func(r *rebuilder) {
		r.volumes = true
		if !r.install(round%2 == 0, round/2%2 == 0) {
			return
		}
		u := newOrderer(r)
		if u.bucket == nil {
			u.saveSnapshot()
		}
		u.timeline.add("fault", "begins: %s", disaster.name)
		disaster.play(u)
		u.forget()
		u.checkEnd()
	})
}

// newOrderer takes over a cluster that serves.
func newOrderer(r *rebuilder) *orderer {
	u := &orderer{
		rebuilder: r,
		given:     map[*station]*order.Order{},
		inForce:   map[*station]*order.Order{},
		cutAfter:  map[*station]int{},
		known:     map[uint64]bool{},
	}
	u.noteCluster(u.stations[0])
	for _, s := range u.stations {
		s.set(func() {
			others := s.flags
			s.flags = func(cfg *server.Config) {
				others(cfg)
				u.beginLife(s, cfg)
			}
		})
		u.wg.Go(func() { u.keepWatching(s) })
	}
	return u
}

// set calls f with mu held.
func (u *orderer) set(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f()
}

// beginLife completes the settings of a member that starts. The caller holds the mutex of the member.
func (u *orderer) beginLife(s *station, cfg *server.Config) {
	if disklayout.MayExist(filepath.Join(s.disk.Root, disklayout.NewMember)) {
		u.reached(orderInterrupted)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.inForce[s] = u.given[s]
	if cfg.Order = u.given[s]; cfg.Order != nil {
		// The member saves one snapshot in each cluster, as soon as it serves.
		cfg.Backup.Dir, cfg.Backup.Interval, cfg.Backup.Keep = u.dir, 24*time.Hour, 3
	}
	if steps, ok := u.cutAfter[s]; ok {
		delete(u.cutAfter, s)
		s.cutDuringLocked(durableSteps, steps)
	}
}

// give changes the settings of machines. They count from the next start.
func (u *orderer) give(o *order.Order, group ...*station) {
	for _, s := range group {
		u.timeline.add("command", "%s gets the order %v", s.name, o)
		u.set(func() { u.given[s] = o })
	}
}

// allowNew lets the members with an order serve one cluster that is not known yet.
func (u *orderer) allowNew() {
	u.since = u.now()
	u.set(func() {
		u.expectsNew = true
		u.former = maps.Clone(u.known)
	})
}

// noteCluster adds the cluster of a running member to the known ones.
func (u *orderer) noteCluster(s *station) {
	if n := s.running(); n != nil {
		u.set(func() { u.known[n.Origin()] = true })
	}
}

// servesNew reports whether a member serves the cluster for which the operator waits.
func (u *orderer) servesNew(s *station) bool {
	n, _ := s.serving()
	return n != nil && n.Origin() != 0 && !u.former[n.Origin()]
}

// keepWatching checks the cluster of a member in each life that has an order.
func (u *orderer) keepWatching(s *station) {
	var checked *server.Node
	for ; u.stop.Err() == nil; pause(u.stop, 50*time.Millisecond) {
		var n *server.Node
		var o *order.Order
		s.set(func() {
			n = s.node
			u.set(func() { o = u.inForce[s] })
		})
		if n != nil && n != checked && o != nil && n.Origin() != 0 {
			checked = n
			u.checkOrigin(s, o, n.Origin())
		}
	}
}

// checkOrigin checks that a member with an order has started neither in a replaced cluster nor in a second one.
func (u *orderer) checkOrigin(s *station, o *order.Order, origin uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case o.Names(origin):
		u.violate("%s runs in the cluster of origin %x, which its order replaces", s.name, origin)
	case u.known[origin]:
	case u.expectsNew:
		u.expectsNew = false
		u.known[origin] = true
	default:
		u.violate("%s has an order, and runs in a cluster of origin %x that nobody has asked for", s.name, origin)
	}
}

// named returns the machine that an order tells to rebuild.
func (u *orderer) named(o *order.Order) *station {
	return u.stations[slices.IndexFunc(u.stations, func(s *station) bool { return s.title == o.On })]
}

// chooses reports whether an order has an explicit choice.
func chooses(o *order.Order) bool {
	return o.Use != "" || o.Position != "" || o.Rev != 0 || !o.At.IsZero()
}

// checkResult checks the cluster that a member has rebuilt under an order. Without an explicit choice, it must have the
// acknowledged writes among the visible ones.
func (u *orderer) checkResult(s *station) {
	got := u.awaitKeys(s)
	switch lost := u.owed(u.visible.without(got)); {
	case u.failed():
	case len(u.owed(u.holds[u.last.Use].without(got))) > 0:
		u.violate("the order on %s lacks writes of the chosen source: %v", s.name, u.holds[u.last.Use].without(got))
	case chooses(u.last):
		maps.Copy(u.excused, u.acknowledged().without(got))
	case len(lost) > 0:
		u.violate("the order on %s has lost visible writes without a choice: %v", s.name, lost)
	}
	u.excused = u.excused.without(got)
	s.rebuilt = true
	// Only a correct clock is above the revisions of lost writes.
	if u.awaitServing(s.member); u.wrongClocks {
		return
	}
	writes := u.writes()
	newest := writes[len(writes)-1]
	if i := slices.IndexFunc(writes, func(w acked) bool { return w.began < u.since && w.rev >= newest.rev }); i >= 0 {
		u.violate("the order on %s has led from revision %d back to %d", s.name, writes[i].rev, newest.rev)
	}
}
