package sim

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/archive"
	replayer "github.com/coordd/coordd/archive/replay"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/server"
)

// autoRestoreTime is the time in which founders without doubts begin. They first watch the archive for ten seconds.
const autoRestoreTime = 15 * time.Second

// calm is the time for which the verdict stays bad after a loss that has recurred.
const calm = 60 * review

// verdict returns what coordd status shows of the archive.
func (u *careless) verdict() *doctor.Archive {
	if n, life := u.voters[0].serving(); n != nil {
		s := doctor.Summarize(n.Describe(life))
		if s.Archive != nil && s.Working == len(u.voters) {
			return s.Archive
		}
	}
	return &doctor.Archive{Trouble: "the cluster does not work"}
}

func (u *careless) awaitGood() bool {
	good := func() bool { time.Sleep(200 * time.Millisecond); return u.verdict().Restorable != nil }
	recurred := func() bool { return strings.Contains(u.verdict().Verdict(), "lost objects repeatedly") }
	if ok := u.await(recovery, good) || recurred() && u.await(calm, good); !ok {
		u.violate("the verdict stays bad, although all voters have the same archive for themselves: %s", u.verdict().Verdict())
	}
	return !u.failed()
}

// curable reports whether the cluster needs no operator for a good verdict.
func (u *careless) curable() bool {
	b, unreadable := u.mountOf(u.voters[0]), false
	b.set(func() { unreadable = b.unreadable })
	return !unreadable && len(u.others) == 0 && !slices.ContainsFunc(u.machines, func(x *machine) bool {
		return x.noURL || x.key != u.machines[0].key || x.mounted.Load() != b
	})
}

// restore returns the state that a restore on a machine gives.
func (u *careless) restore(x *machine, key byte, t archive.Target) (m stage, _ error) {
	c, err := sealed(mountLink{machine: x}, key).Load(u.stop)
	if err != nil {
		return m, err
	}
	plan, err := c.Choose(u.stop, t)
	if err != nil {
		return m, err
	}
	path := filepath.Join(u.dir, "replayed.db")
	if _, err := replayer.Build(u.stop, c.Archive, plan, path, replayer.Options{}); err != nil {
		return m, err
	}
	err = errors.Join(m.readFile(path), os.Remove(path))
	return m, err
}

// checkVerdict reports whether the verdict is good. Then a plain restore on each machine must give the cluster's state.
func (u *careless) checkVerdict() bool {
	if u.verdict().Restorable == nil {
		u.reached(verdictBad)
		return false
	}
	for i, x := range u.machines {
		if x.noURL || i > 0 && x.key == u.machines[0].key && x.mounted.Load() == u.mountOf(u.voters[0]) {
			continue
		}
		if got, err := u.restore(x, x.key, archive.Target{}); !got.same(u.stages[len(u.stages)-1]) {
			u.violate("the verdict is good, but a restore on %s gives %v (%v), not %v", u.voters[i].name, got, err, u.stages[len(u.stages)-1])
		}
	}
	return true
}

// rank returns the number of the last change after which the cluster had a state, apart from its revision, or 0.
func (u *careless) rank(m stage) int {
	for i, had := range slices.Backward(u.stages) {
		if m.revision = had.revision; m.same(had) {
			return i + 1
		}
	}
	return 0
}

// visible returns the rank of the newest state of this cluster that any voter can see in its archive.
func (u *careless) visible() (rank int) {
	seen := map[archive.Position]bool{}
	for _, x := range u.machines {
		c, err := sealed(mountLink{machine: x}, anyKey).Load(u.stop)
		if err != nil {
			continue
		}
		for _, cluster := range c.Clusters {
			for _, w := range cluster.Windows {
				if cluster.Origin != u.origin || seen[w.End()] {
					continue
				}
				if m, err := u.restore(x, anyKey, archive.Target{Position: w.End()}); err == nil {
					seen[w.End()] = true
					rank = max(rank, 1+slices.IndexFunc(u.stages, m.same))
				}
			}
		}
	}
	return rank
}

// autoRestore loses all voters, perhaps with one more mishap, and starts them again. They may wait, but must not serve
// less than a founder or a member that they can reach has. After a good verdict and no mishap, they must serve.
func (u *careless) autoRestore(good bool) {
	mishap, least := u.rng.IntN(5), 0
	due := good && !slices.ContainsFunc(u.machines, func(x *machine) bool { return x.noURL })
	if u.stopOthers(); mishap == 0 && due {
		u.leaveToReplica()
		least, due = len(u.stages), false
	}
	u.crash(u.voters...)
	time.Sleep(time.Second) // requests still reach the buckets
	for _, m := range u.voters {
		m.set(m.deleteFiles)
		b := u.mountOf(m)
		b.set(func() { b.weather = bucketWeather{} })
	}
	if len(u.voters) > 1 && mishap == 1 {
		u.mount(u.newBucket(), u.anyVoter())
		due = false
	} else if len(u.voters) > 1 && mishap == 2 {
		u.halfCopy(u.anyVoter())
		due = false
	}
	least = max(least, u.visible())
	limit := autoRestoreTime
	if u.boot(u.voters...); due {
		limit = recovery
		u.interrupt(u.anyVoter())
	}
	if !u.await(limit, func() bool { return u.leader() != nil }) {
		if u.reached(autoRestoreWaits); due {
			u.violate("the cluster does not return, although the verdict was good")
		}
		return
	}
	var got stage
	if u.insist("read", got.read); u.rank(got) < least {
		u.violate("the cluster has returned with change %d (%v), although a member could see change %d", u.rank(got), got, least)
	}
}

// leaveToReplica adds a replica, and makes changes that the archive does not get.
func (u *careless) leaveToReplica() {
	m := u.addMachine()
	u.twin().setUp(u.drill, m, u.voters, func(cfg *server.Config) { cfg.Expect, cfg.Replica = 0, true })
	u.boot(m)
	u.awaitReady(m)
	u.awaitArchived()
	for _, v := range u.voters {
		b := u.mountOf(v)
		b.set(func() { b.weather.fail = 1 })
	}
	u.changeFor(time.Second)
	time.Sleep(time.Second)
	u.reached(replicaSurvives)
}

// interrupt crashes a founder when its data file has appeared, and starts it again.
func (u *careless) interrupt(m *member) {
	for end := u.now() + autoRestoreTime; u.now() < end; time.Sleep(2 * time.Millisecond) {
		var path string
		m.set(func() { path = filepath.Join(m.memberDir(), "snap", "db") })
		if _, err := os.Stat(path); err == nil {
			u.crash(m)
			u.boot(m)
			return
		}
	}
}
