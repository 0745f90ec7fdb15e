package sim

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server"
)

// archiveMistake is something that an operator does to the archive of a running cluster.
type archiveMistake struct {
	name string
	make func(*careless)
}

var archiveMistakes = []archiveMistake{
	{"unmounts it", (*careless).unmount},
	{"empties it", (*careless).empty},
	{"copies half of it", func(u *careless) { u.halfCopy(u.some()...) }},
	{"takes the permission to read it", (*careless).lockOut},
	{"changes the key", (*careless).changeKey},
	{"tries a key on the leader", (*careless).tryKey},
	{"changes the URL", (*careless).changeURL},
	{"forgets the URL on one machine", (*careless).forgetURL},
	{"shares it with a new cluster", func(u *careless) { u.startOther(true) }},
	{"starts staging behind a firewall", func(u *careless) { u.startOther(false) }},
	{"starts staging beside production", (*careless).startNeighbours},
	{"builds a new cluster on one of its machines", (*careless).rebuild},
}

// some returns one voter, or all.
func (u *careless) some() []*member {
	if u.rng.IntN(2) == 0 {
		return u.voters
	}
	return []*member{u.anyVoter()}
}

func (u *careless) mountOf(m *member) *bucket { return u.machines[m.i].mounted.Load() }

func (u *careless) mount(b *bucket, on ...*member) {
	for _, m := range on {
		u.timeline.add("fault", "%s sees another archive", m.name)
		u.machines[m.i].mounted.Store(b)
	}
}

func (u *careless) unmount() {
	for _, m := range u.some() {
		u.mount(u.newBucket(), m)
	}
}

func (u *careless) empty() {
	b := u.mountOf(u.anyVoter())
	b.set(func() { clear(b.objects) })
}

// halfCopy mounts a copy of the archive in which whole objects are missing.
func (u *careless) halfCopy(on ...*member) {
	from, to := u.mountOf(on[0]), u.newBucket()
	from.set(func() {
		for _, name := range slices.Sorted(maps.Keys(from.objects)) {
			if u.rng.IntN(3) > 0 {
				to.objects[name] = from.objects[name]
			}
		}
	})
	u.mount(to, on...)
}

func (u *careless) lockOut() {
	b := u.mountOf(u.anyVoter())
	b.set(func() { b.unreadable = true })
}

func (u *careless) changeKey() {
	u.keys++
	for _, m := range u.some() {
		u.machines[m.i].key = u.keys
		u.restart(m)
	}
}

// tryKey lets a leader write logs for another key, and returns to the old one before that has a snapshot.
func (u *careless) tryKey() {
	m := u.anyVoter()
	b, old := u.mountOf(m), u.machines[m.i].key
	b.set(func() { b.noSnapshots = true })
	u.keys++
	u.machines[m.i].key = u.keys
	u.restart(m)
	u.lead(m)
	u.changeFor(time.Second)
	u.machines[m.i].key = old
	u.restart(m)
	b.set(func() { b.noSnapshots = false })
}

func (u *careless) changeURL() {
	b := u.newBucket()
	for _, m := range u.some() {
		u.crash(m)
		u.mount(b, m)
		u.restart(m)
	}
}

func (u *careless) forgetURL() {
	if len(u.voters) > 1 {
		u.machines[1].noURL = true
		u.restart(u.voters[1])
	}
}

// twin returns another machine with the archive and the key that the first voter has now.
func (u *careless) twin() *machine {
	x := &machine{key: u.machines[0].key}
	x.mounted.Store(u.mountOf(u.voters[0]))
	return x
}

// startOther starts a cluster with the flags of this one, which cannot reach it. If it serves, it gets a write. A new
// cluster begins empty, which it does only because it gets the archive after its first start.
func (u *careless) startOther(isNew bool) {
	c, err := newCluster(u.seed, u.shape, filepath.Join(u.dir, fmt.Sprint("other", len(u.others))))
	if u.must(err); err != nil {
		return
	}
	u.others = append(u.others, c)
	d := &drill{cluster: c, rng: u.rng, way: u.way}
	var change func(*server.Config)
	if isNew {
		change = func(cfg *server.Config) { cfg.Archive.Restore = false }
		for _, m := range c.all() {
			d.setFlags(m, c.all(), true)
		}
		d.boot(c.all()...)
		d.awaitServing(c.all()...)
		d.crash(c.all()...)
	}
	for _, m := range c.all() {
		u.twin().setUp(d, m, c.all(), change)
	}
	time.Sleep(2 * time.Second) // it would wait while the archive changes
	if d.boot(c.all()...); d.await(autoRestoreTime, func() bool { return c.leader() != nil }) {
		d.insist("write", func(ctx context.Context, n *server.Node) error {
			_, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte("foreign")})
			return err
		})
		if time.Sleep(2 * time.Second); u.rng.IntN(2) == 0 {
			return
		}
	}
	d.crash(c.all()...)
}

func (u *careless) stopOthers() {
	for _, c := range u.others {
		c.close()
		for _, v := range c.violations {
			u.violate("in another cluster: %s", v.What)
		}
	}
	u.others = nil
}

// addMachine returns a member at a new address, which has not started.
func (u *careless) addMachine() *member {
	return u.newMember(u.dir, func(m *member) { m.id = uint64(1000 + m.i) })
}

// startNeighbours starts members with the flags of this cluster, which can reach it. They must not restore it.
func (u *careless) startNeighbours() {
	if len(u.others) > 0 { // they might restore one of those
		return
	}
	var staging []*member
	for range u.voters {
		staging = append(staging, u.addMachine())
	}
	for _, m := range staging {
		u.twin().setUp(u.drill, m, staging, func(cfg *server.Config) { cfg.Archive.RestoreRequired = true })
	}
	if u.boot(staging...); u.await(autoRestoreTime, func() bool { return staging[0].running() != nil }) {
		u.violate("staging has begun with the archive of a cluster that it can reach, or empty")
	}
	u.crash(staging...)
}
