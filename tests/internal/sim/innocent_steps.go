package sim

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/snapshot"
)

// This file has the operations of the innocent operator. Each follows a procedure of the manual.

const (
	drillRole = "a drill"
	// maxRunning limits the installations that run at the same time, and so the cost of a seed.
	maxRunning = 4
)

// announce adds an operation to the timeline.
func (u *innocent) announce(x *installation, format string, args ...any) {
	u.timeline.add("fault", "%s (%s): %s", x.role, x.initialCluster(), fmt.Sprintf(format, args...))
}

// launch starts the first members of a generation.
func (u *innocent) launch(x *installation) {
	if !slices.Contains(u.running, x) {
		u.running = append(u.running, x)
	}
	u.configure(x, true, x.hosts...)
	u.boot(x.members()...)
}

// halt stops the hosts in an orderly way, or crashes them.
func (u *innocent) halt(hosts ...*host) {
	orderly := u.rng.IntN(2) == 0
	for _, h := range hosts {
		if orderly {
			h.stop()
		} else {
			u.crash(h.member)
		}
	}
}

// retire ends an installation, which frees its addresses.
func (u *innocent) retire(x *installation) {
	u.announce(x, "ends")
	u.halt(x.hosts...)
	u.running = slices.DeleteFunc(u.running, func(o *installation) bool { return o == x })
}

// makeRoom retires a drill or a neighbour if too many run.
func (u *innocent) makeRoom() {
	if len(u.running) >= maxRunning {
		u.retire(u.running[slices.IndexFunc(u.running, func(x *installation) bool { return x != u.production && x != u.staging })])
	}
}

// bootstrap starts an empty cluster.
func (u *innocent) bootstrap(x *installation, size int) {
	x.hosts = u.newHosts(u.take(size, nil))
	u.announce(x, "begins empty; --join %t, archive %t", x.join, x.archive != nil)
	u.launch(x)
}

func (u *innocent) startNeighbour() {
	u.makeRoom()
	size := 1
	if len(u.freed()) >= 3 {
		size = 3
	}
	u.reached(neighbourAtFreedAddress)
	u.bootstrap(u.newInstallation("a neighbour"), size)
}

// call calls f with the leader of an installation until it succeeds.
func (u *innocent) call(x *installation, what string, f func(context.Context, *server.Node) error) {
	u.insistAt(x.members(), fmt.Sprintf("%s in %s", what, x.role), f)
}

func (u *innocent) save(x *installation) {
	u.saved++
	b := backup{path: filepath.Join(u.dir, fmt.Sprint("snapshot", u.saved)), addresses: x.urls()}
	u.call(x, "save a snapshot", func(ctx context.Context, n *server.Node) error {
		b.origin = n.Origin()
		return save(ctx, n, b.path)
	})
	x.snapshots = append(x.snapshots, b)
}

// anySnapshot returns a new snapshot of production, its last one, or one of any generation.
func (u *innocent) anySnapshot() backup {
	p := u.production
	switch u.rng.IntN(3) {
	case 0:
		u.save(p)
	case 1:
		return p.snapshots[u.rng.IntN(len(p.snapshots))]
	}
	return p.snapshots[len(p.snapshots)-1]
}

// replacedAt returns the origin of a snapshot if it has one of the addresses, and otherwise 0.
func (b backup) replacedAt(urls []string) uint64 {
	if slices.ContainsFunc(urls, func(url string) bool { return slices.Contains(b.addresses, url) }) {
		return b.origin
	}
	return 0
}

// inPlaceOf returns the installation that has begun in the place of the cluster with an origin, or nil. A second one
// would look like a restore that was run twice.
func (u *innocent) inPlaceOf(origin uint64) *installation {
	if i := slices.IndexFunc(u.running, func(x *installation) bool { return origin != 0 && x.replaces == origin }); i >= 0 {
		return u.running[i]
	}
	return nil
}

// succeed records in whose place the next generation of x begins, and ends a drill that has done the same.
func (u *innocent) succeed(x *installation, origin uint64) {
	if other := u.inPlaceOf(origin); other != nil && other != x {
		u.retire(other)
	}
	x.replaces = origin
}

// restoreAt starts the next generation of x from a snapshot, on new disks.
func (u *innocent) restoreAt(x *installation, b backup, urls []string) {
	u.succeed(x, b.replacedAt(urls))
	x.parent = b.origin
	x.hosts = u.newHosts(urls)
	u.announce(x, "is restored from %s, of origin %x at %v; --join %t, archive %t", filepath.Base(b.path), b.origin, b.addresses, x.join, x.archive != nil)
	for _, h := range x.hosts {
		_, err := snapshot.Restore(context.Background(), snapshot.Restoring{
			Path: b.path, Dir: datadir.Dir{Root: h.dataDir(h.lives), WAL: h.walDir()},
			Name: h.title, PeerURLs: []string{h.url}, Cluster: x.initialCluster(), Token: "sim",
		})
		u.must(errors.Join(err, h.moveDisk(vfs.OS(), h.mem)))
	}
	u.launch(x)
}

// nextAddresses returns the addresses of the next generation: mostly the present ones, sometimes with a few others.
func (u *innocent) nextAddresses(x *installation) []string {
	kept := urlsOf(x.voters())
	size := len(kept)
	if u.rng.IntN(3) == 0 {
		kept = kept[:u.rng.IntN(len(kept))]
	}
	return append(kept, u.take(size-len(kept), nil)...)
}

func (u *innocent) restoreSnapshot(x *installation) {
	b, urls := u.anySnapshot(), u.nextAddresses(x)
	u.halt(x.hosts...)
	u.restoreAt(x, b, urls)
}

// restoreAutomatically loses all disks of a cluster with --backup-restore. Other clusters are restored by hand.
func (u *innocent) restoreAutomatically(x *installation) {
	if !x.join || x.archive == nil || !u.restorable(x) {
		u.restoreSnapshot(x)
		return
	}
	last, urls := backup{origin: x.hosts[0].running().Origin(), addresses: x.urls()}, u.nextAddresses(x)
	u.halt(x.hosts...)
	u.succeed(x, last.replacedAt(urls))
	x.hosts = u.newHosts(urls)
	u.announce(x, "restores itself from its archive")
	u.reached(automaticRestore)
	u.launch(x)
}

// recoverOne makes a new cluster of one member, and adds as many voters with empty disks as the cluster has lost.
func (u *innocent) recoverOne(x *installation) {
	survivor := x.hosts[u.rng.IntN(len(x.hosts))]
	if i := slices.IndexFunc(x.hosts, func(h *host) bool { return h.reads }); i >= 0 && u.rng.IntN(4) > 0 {
		survivor = x.hosts[i]
	}
	u.announce(x, "is recovered from %s", survivor.title)
	origin, lost := survivor.running().Origin(), slices.DeleteFunc(x.voters(), func(h *host) bool { return h == survivor })
	fromReplica := survivor.reads
	if fromReplica {
		u.reached(recoveredFromReplica)
		survivor.reads, lost = false, lost[1:]
	}
	u.halt(x.hosts...)
	u.succeed(x, origin)
	u.byRebuild(survivor.member)
	x.hosts = []*host{survivor} // it keeps its settings
	u.boot(survivor.member)
	for _, old := range lost {
		if u.check() {
			u.addMember(x, u.newHost(old.title, old.url))
		}
	}
	if fromReplica && u.check() {
		u.giveUpMissing(x)
	}
	u.updateSettings(x)
}

// giveUpMissing runs coordd member remove --missing. Until then, the cluster claims the address of each former voter.
func (u *innocent) giveUpMissing(x *installation) {
	u.call(x, "give up the missing voters", func(ctx context.Context, n *server.Node) error {
		_, err := n.MemberRemove(ctx, restored.EndID)
		return err
	})
	time.Sleep(5 * time.Second) // a series of calls that has begun lasts two election timeouts
}

func (u *innocent) addReplica(x *installation) {
	h := u.newHost("", u.take(1, nil)[0])
	h.title, h.reads = fmt.Sprint("replica", h.id), true
	u.announce(x, "adds a read replica at %s", h.url)
	u.addMember(x, h)
}

// addMember starts a further member, and waits until it has its role.
func (u *innocent) addMember(x *installation, h *host) {
	if !x.join {
		u.call(x, "add a member", func(ctx context.Context, n *server.Node) error {
			var err error
			if h.reads {
				_, _, err = n.MemberAddReplica(ctx, []string{h.url})
			} else {
				_, _, err = n.MemberAdd(ctx, []string{h.url}, false)
			}
			if !errors.Is(err, errs.ErrPeerURLExist) {
				return err
			}
			return nil // added by an earlier call
		})
	}
	x.hosts = append(x.hosts, h)
	u.configure(x, false, h)
	u.boot(h.member)
	u.awaitStored(x)
}

// replaceMember adds a member at another address and removes an old one, in either order.
func (u *innocent) replaceMember(x *installation) {
	old := x.hosts[u.rng.IntN(len(x.hosts))]
	next, lost := u.newHost(old.title, u.take(1, nil)[0]), len(x.voters()) > 2 && u.rng.IntN(2) == 0
	next.reads = old.reads
	u.announce(x, "replaces %s by a machine at %s; lost %t", old.title, next.url, lost)
	id := old.running().ID()
	if old.is(leaving); lost {
		u.halt(old)
	} else {
		next.title = fmt.Sprint("node", next.id)
		u.addMember(x, next)
		// An operator needs a moment for the next command. A member that replaces the only one must have asked it for the
		// cluster's predecessor by then, or the next refresh of staging may need a choice.
		time.Sleep(time.Second)
	}
	remove := func() {
		u.call(x, "remove a member", func(ctx context.Context, n *server.Node) error {
			if _, err := n.MemberRemove(ctx, id); !errors.Is(err, errs.ErrMemberNotFound) {
				return err
			}
			return nil // removed by an earlier call
		})
	}
	if lost && u.rng.IntN(2) == 0 {
		u.reuseEarly(x, old, remove)
	} else {
		remove()
	}
	x.hosts = slices.DeleteFunc(x.hosts, func(h *host) bool { return h == old })
	if u.awaitStored(x); lost {
		u.addMember(x, next)
	}
	if !u.await(recovery, func() bool { return old.running() == nil }) && !u.failed() {
		u.violate("%s of %s was removed, but still runs", old.name, x.role)
	}
	time.Sleep(time.Second) // a power cut before the removal is in the data file could make the old vote necessary again
	u.updateSettings(x)
}

// moveMembers starts members with their data at other addresses.
func (u *innocent) moveMembers(x *installation, moved []*host) {
	urls := u.take(len(moved), nil)
	u.announce(x, "moves %d members, from %s on, to %v", len(moved), moved[0].title, urls)
	u.halt(moved...)
	for i, h := range moved {
		h.set(func() { h.url = urls[i] })
	}
	u.configure(x, false, moved...)
	for _, h := range moved {
		u.boot(h.member)
	}
	u.awaitStored(x)
	u.updateSettings(x)
}

// awaitStored waits until each member of x has exactly the present hosts as its members, and none still waits for a
// vote.
func (u *innocent) awaitStored(x *installation) {
	want := slices.Sorted(slices.Values(x.urls()))
	for _, h := range x.hosts {
		var list []*rpcpb.Member
		if !u.await(2*recovery, func() bool {
			var urls []string
			if n, life := h.serving(); n != nil {
				list, _ = n.MemberList(life, false) // cannot fail
			}
			for _, m := range list {
				urls = append(urls, m.PeerURLs...)
			}
			return slices.Equal(slices.Sorted(slices.Values(urls)), want) &&
				!slices.ContainsFunc(list, func(m *rpcpb.Member) bool { return m.IsLearner && !m.IsReplica })
		}) && !u.failed() {
			u.violate("%s of %s has the members %v instead of %v: %s", h.name, x.role, list, want, h.state())
		}
	}
}

// updateSettings usually restarts the members whose settings have former addresses. Otherwise that is left to the next
// restart of all.
func (u *innocent) updateSettings(x *installation) {
	if u.rng.IntN(4) == 0 {
		return
	}
	for _, h := range x.hosts {
		if !slices.Equal(h.lists, x.settings()) && !u.failed() {
			u.halt(h)
			u.configure(x, false, h)
			u.boot(h.member)
			u.awaitServing(h.member)
		}
	}
}

func (u *innocent) restartAll(x *installation) {
	u.announce(x, "restarts all members")
	u.halt(x.hosts...)
	u.configure(x, false, x.hosts...)
	u.boot(x.members()...)
}

// startDrill restores a snapshot of production on a freed machine.
func (u *innocent) startDrill() {
	u.makeRoom()
	b := u.anySnapshot()
	var avoid []string
	if u.inPlaceOf(b.origin) != nil {
		avoid = b.addresses
	}
	urls := u.take(1, avoid)
	if b.replacedAt(urls) != 0 {
		u.reached(drillAtAddressOfSnapshot)
	}
	u.restoreAt(u.newInstallation(drillRole), b, urls)
}

// refreshStaging replaces the data of staging by a snapshot of production. Staging keeps its addresses and its archive.
func (u *innocent) refreshStaging() {
	b := u.anySnapshot()
	if u.staging == nil {
		u.makeRoom()
		u.staging = u.newInstallation("staging")
		u.restoreAt(u.staging, b, u.take([]int{1, 1, 3}[u.rng.IntN(3)], b.addresses))
		return
	}
	urls := urlsOf(u.staging.voters())
	if b.replacedAt(urls) != 0 {
		u.save(u.production)
		b = u.production.snapshots[len(u.production.snapshots)-1]
	}
	u.halt(u.staging.hosts...)
	time.Sleep(time.Second)
	u.reached(stagingRefreshed)
	otherParent := b.origin != u.staging.parent
	u.restoreAt(u.staging, b, urls)
	if otherParent && u.staging.archive != nil && u.check() {
		u.chooseTimeline(u.staging)
	}
}

// chooseTimeline chooses the present generation of x in its archive. That generation is unrelated to the earlier ones,
// so it must not have replaced them by itself.
func (u *innocent) chooseTimeline(x *installation) {
	origin := x.hosts[0].running().Origin()
	chosen := u.await(recovery, func() bool {
		c, err := sealed(mountLink{machine: x.archive}, anyKey).Load(u.stop)
		if err != nil {
			return false
		}
		i := slices.IndexFunc(c.Clusters, func(own *archive.Cluster) bool { return own.Origin == origin })
		if i < 0 {
			return false
		}
		if _, err := c.Choose(u.stop, archive.Target{}); err == nil && len(c.Clusters) > 1 {
			u.violate("the snapshot of another cluster has replaced the timeline of %s without a choice", x.role)
		}
		windows := c.Clusters[i].Windows
		_, err = c.Prefer(u.stop, windows[len(windows)-1].End())
		return err == nil
	})
	if !chosen && !u.failed() {
		u.violate("the timeline of %s cannot be chosen", x.role)
	}
	u.reached(stagingChosen)
}
