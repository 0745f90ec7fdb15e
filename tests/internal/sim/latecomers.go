package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/server"
)

// site is where a cluster restores itself, seen from the one that it replaces.
type site string

const (
	sameAddresses site = "at the same addresses"
	movedNames    site = "behind the names in --join"
	newFlags      site = "at other addresses, which the old machines get in --join"
	elsewhere     site = "at addresses to which nothing leads"
)

// lateCases are the stories of the drill.
var lateCases = []struct {
	name string
	site site
	play func(*latecomers)
}{
	{"old disks return", sameAddresses, (*latecomers).returnOld},
	{"old disks return", movedNames, (*latecomers).returnOld},
	{"old disks return while the archive hangs", sameAddresses, (*latecomers).returnUnaware},
	{"staging begins while production is down", elsewhere, (*latecomers).stageMeanwhile},
	{"old disks return", newFlags, (*latecomers).returnOld},
	{"staging begins while production serves", sameAddresses, (*latecomers).stageBeside},
	{"old disks return", sameAddresses, (*latecomers).returnOld},
	{"old disks return behind a partition", movedNames, (*latecomers).returnUnaware},
	{"old disks return, and get no writes", elsewhere, (*latecomers).returnUnused},
}

// latecomers is a line of clusters with --backup-restore and one archive. Each has restored itself after the loss of the
// one before, whose disks still exist.
type latecomers struct {
	*careless
	site site
	line []*generation
	seen sightings
}

// generation is one cluster of the line. Its members count as other machines, also at the same addresses.
type generation struct {
	members []*member
	clock   time.Duration // error of their wall clocks
	resting atomic.Bool   // their clients send nothing
}

// Latecomers runs the drill of old disks for a seed. It must be called in a testing/synctest bubble.
func Latecomers(seed uint64, dir string) *Result {
	drawYear(seed)
	rng := rand.New(rand.NewPCG(seed, 23))
	story, round := lateCases[seed%uint64(len(lateCases))], seed/uint64(len(lateCases))
	s := newShape(rng, []int{3, 1}[round%2])
	s.batch, s.slowFiles, s.slowDisk, s.priorities = 150*time.Millisecond, 0, s.slowDisk/4, false
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	c.network.certified = rng.IntN(2) == 0
	d := &drill{cluster: c, rng: rng, dir: dir, way: way{join: true}}
	u := &latecomers{careless: &careless{archiving: &archiving{drill: d}, voters: c.all(), machines: []*machine{{key: 1}}}, site: story.site}
	u.bucket = u.newBucket()
	u.machines[0].mounted.Store(u.bucket)
	if u.begin(u.voters) {
		story.play(u)
	}
	u.setWeather(bucketWeather{})
	u.stopOthers()
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		r.Report = fmt.Sprintf("latecomers of seed %d: %s; %d voters, restored %s; certificates %t\n\nviolations:\n  %s\n\nevents:\n%s",
			seed, story.name, s.members, u.site, c.network.certified, c.violations[0].What, c.timeline.between(0, c.violations[0].At, 300))
	}
	return r
}

// begin starts the next generation on empty disks, and lets clients use it.
func (u *latecomers) begin(members []*member) bool {
	g := &generation{members: members, clock: []time.Duration{0, 0, time.Hour, -time.Hour, -400 * 24 * time.Hour}[u.rng.IntN(5)]}
	u.line = append(u.line, g)
	u.timeline.add("fault", "generation %d begins with %s, and clocks that are off by %v", len(u.line), members[0].name, g.clock)
	u.configure(g, g)
	for _, m := range members {
		u.network.set(func() { u.network.names[nameURL(m.i%len(members))] = m.url })
		u.wg.Go(func() { u.keepUsing(g, m) })
	}
	if u.boot(members...); !u.awaitReading(members...) {
		return false
	}
	u.idle(time.Second)
	return u.awaitArchived()
}

func nameURL(i int) string { return fmt.Sprintf("http://name%d:2380", i+1) }

// configure gives the members of g their flags, with the addresses or names of listed in --join.
func (u *latecomers) configure(g, listed *generation) {
	for i, m := range g.members {
		u.machines[0].setUp(u.drill, m, listed.members, func(cfg *server.Config) {
			cfg.WallClock = func() time.Time { return time.Now().Add(g.clock) }
			switch u.site {
			case sameAddresses:
				cfg.Name = u.voters[i].name
			case movedNames:
				cfg.Join = nil
				for k := range listed.members {
					cfg.Join = append(cfg.Join, nameURL(k))
				}
			}
		})
	}
}

func (u *latecomers) newest() *generation { return u.line[len(u.line)-1] }

// replace loses the newest generation once or twice, and lets new machines restore themselves. It returns one of the
// lost generations, or nil after a violation. If ahead is set, their disks have writes that the archive lacks.
func (u *latecomers) replace(ahead bool) *generation {
	for range 1 + u.rng.IntN(3)/2 {
		lost := u.newest()
		if ahead {
			u.setWeather(bucketWeather{fail: 1})
			u.idle(time.Second)
		} else {
			u.rest(lost)
		}
		u.crash(lost.members...)
		time.Sleep(time.Second) // requests still reach the bucket
		u.setWeather(bucketWeather{})
		u.seen.forgetLock()
		lost.resting.Store(false)
		var next []*member
		for _, old := range lost.members {
			m := u.addMachine()
			if next = append(next, m); u.site == sameAddresses {
				m.set(func() { m.url = old.url })
			}
		}
		if !u.begin(next) {
			return nil
		}
	}
	return u.line[u.rng.IntN(len(u.line)-1)]
}

// bringBack starts some members of an old generation, in any order. At the same addresses, each takes the place of a
// member of the newest one. It returns those that still run.
func (u *latecomers) bringBack(old *generation, count int) (left []*member) {
	successor := u.newest().members
	if left = slices.Clone(successor); u.site == newFlags {
		u.configure(old, u.newest())
	}
	if u.site == sameAddresses && u.rng.IntN(2) == 0 {
		u.crash(successor...)
		left = nil
	}
	for _, i := range u.rng.Perm(len(successor))[:count] {
		if u.site == sameAddresses {
			u.crash(successor[i])
			left = slices.DeleteFunc(left, func(m *member) bool { return m == successor[i] })
		}
		if u.boot(old.members[i]); u.rng.IntN(3) == 0 {
			u.idle(time.Second)
		}
	}
	return left
}

// returnOld returns old disks that can know of their successor. Clients must notice nothing of them.
func (u *latecomers) returnOld() {
	old := u.replace(u.rng.IntN(2) == 0)
	if old == nil {
		return
	}
	successor, count := u.newest(), len(old.members)
	var want stage
	if u.rng.IntN(2) == 0 {
		want = u.rest(successor)
	}
	if u.rng.IntN(3) == 0 {
		count = 1 + u.rng.IntN(count)
	}
	if u.rng.IntN(2) == 0 { // an election is quicker than the archive
		u.setWeather(bucketWeather{delay: 2500 * time.Millisecond})
	}
	left := u.bringBack(old, count)
	if time.Sleep(4 * time.Second); u.rng.IntN(3) == 0 { // they must not forget it
		running := slices.DeleteFunc(slices.Clone(old.members), func(m *member) bool { return m.running() == nil })
		u.crash(running...)
		u.boot(running...)
		time.Sleep(3 * time.Second)
	}
	if u.setWeather(bucketWeather{}); 2*len(left) > len(old.members) {
		u.awaitReading(left...)
	}
	if n := old.members[0].running(); n != nil && n.Health().Aside != "" && len(left) == 0 {
		u.reached(successorNoted)
	} else if n != nil && n.Health().Aside != "" && u.site == movedNames {
		u.reached(successorBehindNames)
	}
	if u.crash(old.members...); !successor.resting.Load() { // its own disks return
		u.boot(successor.members...)
		u.awaitReading(successor.members...)
		want = u.rest(successor)
	}
	u.checkNewest(want)
}

// returnUnaware returns all old disks while they cannot know of their successor. They serve, and must raise the alarm
// when they can know.
func (u *latecomers) returnUnaware() {
	old := u.replace(u.rng.IntN(2) == 0)
	if old == nil {
		return
	}
	u.seen.excuse()
	if u.site == sameAddresses {
		u.crash(u.newest().members...)
		u.restartAll(old, true)
	} else {
		u.isolate(old.members...)
		u.restartAll(old, false)
		u.mend()
	}
	if u.awaitAlarm(old); u.site == movedNames {
		u.awaitReading(u.newest().members...)
	}
	u.awaitReading(old.members...)
}

// returnUnused lets old disks serve without a write. They must not spoil the archive of their successor.
func (u *latecomers) returnUnused() {
	old := u.replace(false)
	if old == nil {
		return
	}
	want := u.rest(u.newest())
	if old.resting.Store(true); u.rng.IntN(2) == 0 {
		u.crash(u.newest().members...)
	}
	u.restartAll(old, false)
	time.Sleep(2 * review)
	u.checkNewest(want)
}

// stageMeanwhile takes the successor for staging, and the old generation for production, which must go on.
func (u *latecomers) stageMeanwhile() {
	production := u.replace(u.rng.IntN(2) == 0)
	if production == nil {
		return
	}
	u.seen.excuse()
	u.restartAll(production, false)
	u.idle(time.Second)
	u.restartAll(production, u.rng.IntN(3) == 0)
}

// stageBeside restores staging in another network with the same addresses, while production serves without a write.
// Production must go on, with the alarm.
func (u *latecomers) stageBeside() {
	production := u.newest()
	u.rest(production)
	if u.startOther(false); u.rng.IntN(2) == 0 {
		production.resting.Store(false)
	}
	u.awaitAlarm(production)
	u.restartAll(production, false)
	u.awaitAlarm(production)
}
