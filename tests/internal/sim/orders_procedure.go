package sim

// This file has the procedure with an order: read the plan, set the value, restart, and help the members that wait.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	asking "github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/recovery/order"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/server"
)

const (
	// durableSteps are the file operations during which a member may lose power.
	durableSteps = simfs.OpRename | simfs.OpSyncDir | simfs.OpSync
	// maxDurableSteps is about their number from the start of a member with an order until it serves.
	maxDurableSteps = 60
	// joinTime is enough for a member to join a cluster that admits it.
	joinTime = 10 * time.Second
	// maxOrders is the number of orders after which an operator gives up.
	maxOrders = 3
)

// proposal is an order that a dry run has printed.
type proposal struct {
	*order.Order
	// term and index are those of the last entry of its source.
	term, index uint64
}

// propose runs rebuild --dry-run on all machines, and returns the orders that it prints, in a random order.
func (u *orderer) propose(f rebuildFlags) (all []proposal) {
	for _, s := range u.shuffled() {
		plan := u.preview(f, s)
		if plan == nil || plan.Order == "" {
			continue
		}
		o, err := order.Parse(plan.Order)
		if u.must(err); err == nil {
			all = append(all, proposal{o, plan.Chosen.Term, plan.Chosen.Index})
		}
	}
	return all
}

// preview returns the plan of a dry run. If that meets the data of several clusters, the operator chooses a source.
func (u *orderer) preview(f rebuildFlags, s *station) *rebuild.Plan {
	f.DryRun = true
	r := u.rebuild(f, s)
	several := r.code == "undecided" || u.servesEmpty.Load() && r.code != "planned"
	if r.code == "unusable-source" && u.bucket != nil {
		several = len(u.timelines()) > 1
	}
	if !several || r.plan == nil || !u.chooseAmong(r.plan.Sources, &f) {
		return r.plan
	}
	return u.rebuild(f, s).plan
}

// recoverByOrder brings the cluster back. The first order comes from any machine, and reaches the members in one of
// several careless ways.
func (u *orderer) recoverByOrder(f rebuildFlags) {
	u.allowNew()
	proposals := u.propose(f)
	if len(proposals) == 0 {
		u.violate("no dry run prints an order")
		return
	}
	o := proposals[0].Order
	switch n := u.rng.IntN(6); {
	case n < 3:
		u.restartWithFaults(o)
	case n < 4 && len(proposals) > 1:
		u.restartWithTwo(o, proposals[1].Order)
	case n < 5:
		u.restartSomeFirst(o)
	default:
		u.restartRebuilderLast(o)
	}
	if u.servesEmpty.Swap(false) {
		u.emptyUntil = u.now()
	}
	if winner := u.awaitResult(f); winner != nil {
		u.gatherAll(winner)
	}
}

// decideOn makes an order the one that all members are to get.
func (u *orderer) decideOn(o *order.Order) {
	u.last = o
	u.visible = keySet{}
	maps.Copy(u.visible, u.holds[u.named(o).disk.Root])
	maps.Copy(u.visible, u.holds[u.snapshot])
	maps.Copy(u.visible, u.archivedKeys())
}

// restart restarts members with an order, one after another.
func (u *orderer) restart(o *order.Order, group ...*station) {
	for _, s := range group {
		u.shutDown(s)
		u.give(o, s)
		u.boot(s.member)
	}
}

// restartWithFaults gives all members the order. Those that have it crash meanwhile, and the network is partitioned.
func (u *orderer) restartWithFaults(o *order.Order) {
	u.decideOn(o)
	all := u.shuffled()
	// Behind a partition, a cluster that still serves would go on beside the new one.
	if u.oneIn(2) || slices.ContainsFunc(all, func(s *station) bool { return s.servedKeys(true) != nil }) {
		u.shutDown(all...)
	}
	for i, s := range all {
		u.shutDown(s)
		if u.oneIn(2) {
			u.planPowerCut(s)
		}
		if u.restart(o, s); u.oneIn(2) {
			u.disturb(all[:i+1])
		}
	}
	for range u.rng.IntN(6) {
		u.disturb(all)
	}
	u.endFaults()
}

// planPowerCut lets a member lose power at some step of its next life.
func (u *orderer) planPowerCut(s *station) {
	steps := u.rng.IntN(maxDurableSteps)
	u.set(func() { u.cutAfter[s] = steps })
}

// disturb causes or ends one fault among members that have the order.
func (u *orderer) disturb(group []*station) {
	s := group[u.rng.IntN(len(group))]
	switch u.rng.IntN(4) {
	case 0:
		u.isolate(membersAt(u.shuffled()[:1+u.rng.IntN(2)])...)
	case 1:
		u.mend()
	case 2:
		u.crash(s.member)
		u.planPowerCut(s)
	default:
		u.crash(s.member)
	}
	if !u.oneIn(4) {
		u.supervise(group)
	}
	time.Sleep(time.Duration(u.rng.Int64N(int64(2 * time.Second))))
}

// endFaults mends the network, and cancels the power cuts that have not happened yet.
func (u *orderer) endFaults() {
	u.mend()
	u.set(func() { clear(u.cutAfter) })
	for _, s := range u.stations {
		s.set(func() {
			if s.up || s.opening {
				s.plan.Clear()
				s.sick = false
			}
		})
	}
}

// supervise starts the members that are down.
func (u *orderer) supervise(group []*station) {
	for _, s := range group {
		if !s.runs() {
			s.settleVolume()
			u.boot(s.member)
		}
	}
}

// restartSomeFirst leaves some members for a while as the disaster has left them.
func (u *orderer) restartSomeFirst(o *order.Order) {
	u.decideOn(o)
	all := u.shuffled()
	some := 1 + u.rng.IntN(len(all)-1)
	u.restart(o, all[:some]...)
	u.idle(5 * time.Second)
	u.restart(o, all[some:]...)
}

// restartRebuilderLast lets the member of the order find all other voters waiting. Their writes are visible then.
func (u *orderer) restartRebuilderLast(o *order.Order) {
	u.decideOn(o)
	u.shutDown(u.stations...)
	others := u.shuffled(u.named(o))
	u.restart(o, others...)
	for _, s := range others {
		if !s.reads {
			maps.Copy(u.visible, u.holds[s.disk.Root])
		}
	}
	u.restart(o, u.named(o))
}

// restartWithTwo tells two members to rebuild, and gives each other one either order. Later, all get the same. There
// are no faults, because two members that cannot reach each other would both rebuild.
func (u *orderer) restartWithTwo(a, b *order.Order) {
	u.reached(ordersDiffer)
	u.decideOn(b)
	visibleToB := u.visible
	u.decideOn(a)
	maps.DeleteFunc(u.visible, func(key string, _ bool) bool { return !visibleToB[key] })
	for _, s := range u.shuffled() {
		if s == u.named(a) || s != u.named(b) && u.oneIn(2) {
			u.restart(a, s)
		} else {
			u.restart(b, s)
		}
	}
	if u.idle(5 * time.Second); u.servesNew(u.named(b)) && !u.servesNew(u.named(a)) {
		a, b = b, a
		u.last = a
	}
	// Either may have rebuilt.
	u.named(b).promoted = u.named(b).promoted || u.named(b).reads
	u.restart(a, u.named(b))
	u.restart(a, u.shuffled(u.named(b))...)
}

// awaitResult returns the machine on which the new cluster has begun, or nil after a violation. While the member of
// the order keeps waiting, the operator looks for the machine with the newest data.
func (u *orderer) awaitResult(f rebuildFlags) *station {
	for range maxOrders {
		s := u.named(u.last)
		if u.awaitSupervised(func() bool { return u.servesNew(s) }) {
			u.checkResult(s)
			return s
		}
		proposals := u.propose(f)
		if u.failed() {
			return nil
		}
		if len(proposals) == 0 || u.waitsForQuarantinedReplica(proposals) {
			return u.rebuildBeside()
		}
		best := slices.MaxFunc(proposals, func(a, b proposal) int {
			return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
		})
		if best.On == u.last.On && slices.Equal(best.Clusters, u.last.Clusters) {
			u.violate("%s does not carry out its order, although a dry run prints it again", s.name)
			return nil
		}
		u.decideOn(best.Order)
		u.restart(best.Order, s)
		u.restart(best.Order, u.shuffled(s)...)
	}
	u.violate("no cluster serves after %d orders", maxOrders)
	return nil
}

// waitsForQuarantinedReplica reports whether the newest data are those of a read replica whose dry run prints no order,
// because an empty cluster has quarantined it. The other dry runs may print orders, since only the archive has the
// replica's address, and they do not replay it. The member of such an order does, and names the replica.
func (u *orderer) waitsForQuarantinedReplica(proposals []proposal) bool {
	s := u.richest()
	namesIt := func(p proposal) bool { return p.On == s.title }
	beganEmpty := slices.ContainsFunc(u.stations, func(s *station) bool { return s.beganEmpty })
	return s.reads && beganEmpty && u.timesReached(wasQuarantined) > 0 && !slices.ContainsFunc(proposals, namesIt)
}

// awaitSupervised is like await, and restarts the members that end.
func (u *orderer) awaitSupervised(ok func() bool) bool {
	return u.await(recovery, func() bool {
		u.supervise(u.stations)
		return ok()
	})
}

// rebuildBeside runs the command rebuild beside a member that waits. An order can neither name the intact copy on
// another machine, nor override the objection of a member that an empty cluster has quarantined.
func (u *orderer) rebuildBeside() *station {
	var f rebuildFlags
	beganEmpty := slices.ContainsFunc(u.stations, func(s *station) bool { return s.beganEmpty })
	switch {
	case beganEmpty && u.timesReached(wasQuarantined) > 0:
		f.Force = true
		f.Use = u.richest().disk.Root
	case slices.ContainsFunc(u.stations, func(s *station) bool { return s.damagedData }):
		f.From = append(f.From, u.intact.disk)
	default:
		u.violate("all members have the same order and keep waiting, and no dry run prints another")
		return nil
	}
	for _, s := range u.shuffled(u.intact) {
		if (f.Use == "" || f.Use == s.disk.Root) && u.rebuild(f, s).code == "done" && u.awaitServing(s.member) {
			return s
		}
	}
	u.violate("neither an order nor the command rebuild brings the cluster back")
	return nil
}

// gatherAll waits until all members serve the cluster of winner, and helps those that have a reason to stay out.
func (u *orderer) gatherAll(winner *station) {
	outside := func(s *station) bool {
		n, _ := s.serving()
		theirs := winner.running()
		return n == nil || theirs == nil || n.Origin() != theirs.Origin()
	}
	u.awaitSupervised(func() bool { return !slices.ContainsFunc(u.stations, outside) })
	for _, s := range u.shuffled(winner) {
		// Without --join, a member that finds its place taken must repeat the command.
		for range 2 {
			if inside := func() bool { return !outside(s) }; !u.await(joinTime, inside) && !u.failed() {
				u.rejoinBeside(winner, s)
				u.awaitSupervised(inside)
			}
		}
	}
	for _, s := range u.stations {
		s.set(func() { s.mayStop = false })
		s.beganEmpty, s.damagedData, s.needsCommand = false, false, false
	}
	if u.bucket != nil && u.archivedKeys() == nil {
		// An empty cluster has written to the archive, too.
		u.preferTimeline(winner)
	}
	u.checkWhole()
}

// rejoinBeside runs the command rejoin for a member that has not joined, and checks that it had a reason.
func (u *orderer) rejoinBeside(winner, s *station) {
	if s.promoted && s.needsCommand && u.production.join && u.removeVoter(s) {
		return
	}
	needed := s.needsCommand || u.mayTurnAway(winner)
	rejoin := func(force bool) reply {
		r := u.rejoin(winner, force, s)[0]
		if r.code != "member-runs" || !needed {
			return r
		}
		u.shutDown(s)
		return u.rejoin(winner, force, s)[0]
	}
	switch r := rejoin(false); {
	case r.code == "done" && needed:
		return
	case r.code == "done":
		u.violate("%s has not joined by itself, although rejoin has no objection", s.name)
	case !u.expect(r, "lost-writes", "unrelated"), s.beganEmpty:
	case len(u.holds[s.disk.Root].without(u.awaitKeys(winner))) == 0:
		u.violate("%s stays out, although the cluster has all its writes: %v", s.name, r.err)
	default:
		u.reached(orderMeetsLostWrites)
	}
	u.expect(rejoin(true), "done")
}

// mayTurnAway reports whether the cluster of a member may refuse a machine. Without --join, a rebuilt cluster admits
// only its former voters, and only until it has had as many members. Those count that it has replaced after a crash.
func (u *orderer) mayTurnAway(winner *station) bool {
	// A member that is down shows nothing.
	info, _ := u.settingsOf(winner).Network.Info(u.stop, asking.Address{URL: winner.url}, new(peerpb.InfoRequest))
	hasReplica := slices.ContainsFunc(u.stations, func(s *station) bool { return s.reads })
	return !u.production.join && (hasReplica || len(info.GetRemoved()) > 0)
}

// removeVoter removes the voter at the address of a machine, and reports whether there was one.
func (u *orderer) removeVoter(s *station) (found bool) {
	u.call(u.production, "remove a member", func(ctx context.Context, n *server.Node) error {
		list, err := n.MemberList(ctx, true)
		for _, m := range list {
			if !m.IsLearner && slices.Contains(m.PeerURLs, s.url) {
				found = true
				_, err = n.MemberRemove(ctx, m.ID)
			}
		}
		return err
	})
	return found
}

// checkWhole is like checkEnd. A read replica that has rebuilt the cluster may have either role from then on.
func (u *orderer) checkWhole() {
	u.awaitStored(u.production)
	for _, s := range u.stations {
		if s.promoted = s.promoted || s.reads && s.rebuilt; s.promoted && s.running() != nil {
			s.rebuilt = !s.running().IsLearner()
		}
	}
	u.checkEnd()
}
