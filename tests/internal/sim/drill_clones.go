package sim

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	decision "github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/server"
)

// meetingTime is how long two processes that reach each other may take to meet.
const meetingTime = 8 * time.Second

// clone is a machine that was made from the disk of a member, and runs at another address.
type clone struct {
	*member
	of *member
}

// clones copies the machines of some members. The copies boot before, during or after restarts of the originals.
func (d *drill) clones(originals ...*member) {
	production := d.all()
	all := d.makeClones(originals)
	ownFlags := d.rng.IntN(2) == 0 // a copy lists the other copies instead of their originals
	var listed, machines []*member
	for _, m := range production {
		if i := slices.Index(originals, m); i >= 0 && ownFlags {
			m = all[i].member
		}
		listed = append(listed, m)
	}
	for _, c := range all {
		d.setFlags(c.member, listed, true)
		machines = append(machines, c.member)
	}
	switch when := d.rng.IntN(3); {
	case when == 0: // during a restart
		late := all[d.rng.IntN(len(all))]
		d.crash(late.of)
		d.bootClones(machines)
		d.takeOverAndBack(late)
	case when == 1: // after restarts, so the copies are old
		for _, m := range originals {
			d.crash(m)
			d.boot(m)
			d.awaitServing(m)
		}
		fallthrough
	default:
		d.bootClones(machines)
	}
	d.keepCopiesOut(all)
}

// makeClones returns machines that are down, with copies of the disks of members.
func (d *drill) makeClones(originals []*member) (all []clone) {
	for _, of := range originals {
		disk := d.copyOf(of)
		m := d.newMember(d.dir, func(m *member) { m.id = of.id + 1 })
		m.set(func() {
			m.name, m.mem = of.name, disk.mem.Kill()
			d.must(errors.Join(
				os.MkdirAll(m.dir, 0o700), copyDir(disk.mem, of.walDir(), m.mem, m.walDir()),
				copyDir(disk.mem, disk.memberDir, m.mem, m.memberDir()), copyFiles(disk.data, filepath.Join(m.memberDir(), "snap")),
			))
		})
		d.timeline.add("fault", "%s is a clone of %s", m.url, of.name)
		all = append(all, clone{m, of})
	}
	return all
}

// bootClones starts copies, and gives them time to meet the originals that run. If they are hidden, each is alone
// at first.
func (d *drill) bootClones(machines []*member) {
	if d.hidden {
		hidden := func(host uint64) bool {
			return slices.ContainsFunc(machines, func(m *member) bool { return m.id == host })
		}
		d.network.set(func() { d.network.cuts[0] = func(from, to uint64) bool { return hidden(from) || hidden(to) } })
	}
	d.boot(machines...)
	if d.hidden {
		d.idle(time.Second)
		d.isolate()
	}
	time.Sleep(meetingTime)
}

// takeOverAndBack lets a copy take the place of its original, which is down. When that returns, both must report the
// other. The operator chooses the original.
func (d *drill) takeOverAndBack(c clone) {
	if !d.awaitServing(c.member) {
		return
	}
	if !d.await(recovery, func() bool { return d.listedAt(c.url) }) {
		d.violate("the copy of %s serves, but has not stored its address", c.name)
	}
	healthy := d.healthy
	d.boot(c.of)
	if !d.await(recovery, func() bool { return reportsCopy(c.running(), c.of.url) && quarantinedFor(c.of.running(), c.url) }) {
		d.violate("%s runs at %s and at %s, but they do not both report that", c.name, c.of.url, c.url)
		return
	}
	d.crash(c.member)
	var err error
	d.await(time.Second, func() bool { // a member is quarantined at once, and stores that afterwards
		c.of.set(func() { _, err = decision.Overrule(c.of.mem, c.of.memberDir()) })
		return !errors.Is(err, decision.ErrNotBarred)
	})
	d.must(err)
	if d.awaitServing(healthy...) && !d.await(recovery, func() bool { return d.listedAt(c.of.url) }) {
		d.violate("%s was chosen, but has not stored its address again", c.name)
	}
	d.book.Lock()
	delete(d.quarantined, c.of)
	d.book.Unlock()
	// The copy has met its original, so it must not use the next absence.
	d.crash(c.of)
	d.boot(c.member)
	if d.await(meetingTime, func() bool { return quarantinedFor(c.running(), c.of.url) }) {
		d.reached(copyTookOver)
	} else {
		d.violate("the copy of %s starts again, although the operator has chosen the original", c.name)
	}
	d.boot(c.of)
	d.awaitServing(c.of)
}

// keepCopiesOut restarts originals and copies. The copies have met their originals, so none may serve or send a
// message of Raft.
func (d *drill) keepCopiesOut(all []clone) {
	spoken := map[*endpoint]int64{}
	for _, c := range all {
		c.set(func() {
			if c.endpoint != nil {
				spoken[c.endpoint] = c.endpoint.spoken.Load()
			}
		})
		if !d.await(recovery, func() bool { return reportsCopy(c.of.running(), c.url) }) {
			d.violate("%s does not report its copy at %s", c.name, c.url)
		}
	}
	watch := func(limit time.Duration) {
		d.await(limit, func() bool {
			for _, c := range all {
				var sent int64
				c.set(func() {
					if e := c.endpoint; e != nil {
						sent = e.spoken.Load() - spoken[e]
					}
				})
				if n, _ := c.serving(); sent > 0 || n != nil && n.Health().Absent() == "" {
					d.violate("the copy of %s has met its original, but serves or has sent %d messages since", c.name, sent)
				}
			}
			return false
		})
	}
	for _, c := range all[:min(len(all), 3)] {
		d.crash(c.of)
		if d.rng.IntN(2) == 0 {
			d.crash(c.member)
			d.boot(c.member)
		}
		watch(4 * time.Second)
		d.reached(copyHeld)
		d.boot(c.of)
		d.awaitServing(c.of)
	}
	watch(time.Second)
	for _, c := range all {
		if !d.failed() && !d.listedAt(c.of.url) {
			d.violate("%s has lost its address to its copy", c.name)
		}
	}
}

// listedAt reports whether all healthy members that serve have stored a peer URL, and at least one does serve.
func (d *drill) listedAt(url string) (listed bool) {
	for _, m := range d.healthy {
		n, life := m.serving()
		if n == nil || n.Health().Absent() != "" {
			continue
		}
		members, _ := n.MemberList(life, false) // an error leaves the list empty
		listed = false
		for _, o := range members {
			listed = listed || slices.Contains(o.PeerURLs, url)
		}
		if !listed {
			return false
		}
	}
	return listed
}

// reportsCopy reports whether a node knows of a copy that runs at a peer URL.
func reportsCopy(n *server.Node, url string) bool {
	for _, c := range reportOf(n).GetCopies() {
		if c.Runs && slices.Contains(c.PeerUrls, url) {
			return true
		}
	}
	return false
}

// quarantinedFor reports whether a node regards itself as a copy of the member at a peer URL.
func quarantinedFor(n *server.Node, url string) bool { return reportOf(n).GetOriginalUrl() == url }

// reportOf returns what a node says about itself, or nil if n is nil.
func reportOf(n *server.Node) *coorddpb.MemberReport {
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // the answers of the others are not needed
	for _, m := range n.Describe(ctx).Members {
		if m.Member.GetID() == n.ID() {
			return m.Report
		}
	}
	return nil
}
