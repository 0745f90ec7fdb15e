package sim

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/server/lock"
)

// archiveDelay is the longest time by which an archive that hangs may delay a start.
const archiveDelay = 5 * time.Second

// sightings is what the clients of all generations have been told. They take each lock once, and never release it.
type sightings struct {
	mu       sync.Mutex // guards the fields below
	revision int64      // the highest revision or fencing token
	lock     string     // the last one that was granted
	excused  bool       // two clusters may serve
}

func (s *sightings) set(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// forgetLock is for a restore, which may lose the last writes.
func (s *sightings) forgetLock() { s.set(func() { s.lock = "" }) }

func (s *sightings) excuse() { s.set(func() { s.excused = true }) }

// keepUsing is the client of one member.
func (u *latecomers) keepUsing(g *generation, m *member) {
	for u.stop.Err() == nil {
		if n, _ := m.serving(); n != nil && !g.resting.Load() {
			u.use(m)
			pause(u.stop, time.Duration(len(g.members))*300*time.Millisecond)
		}
		pause(u.stop, 50*time.Millisecond)
	}
}

// use asks for a lock that is held, takes a new one, and writes. It compares the answers with all earlier ones.
func (u *latecomers) use(m *member) {
	s, before, held := &u.seen, int64(0), ""
	s.set(func() { before, held = s.revision, s.lock })
	broken := func(format string, args ...any) {
		excused := false
		if s.set(func() { excused = s.excused }); !excused {
			u.violate(format, args...)
		}
	}
	if token := m.tryLock(held); token != 0 {
		broken("the lock %s has two holders: %s has granted it again, with the token %d", held, m.name, token)
	}
	name := fmt.Sprint("job", u.drill.keys.Add(1))
	if token := m.tryLock(name); token != 0 {
		if s.set(func() { s.revision, s.lock = max(s.revision, token), name }); token <= before {
			broken("%s has granted the fencing token %d after %d", m.name, token, before)
		}
	}
	if w, ok := u.put(m); ok {
		if s.set(func() { s.revision = max(s.revision, w.rev) }); w.rev <= before {
			broken("%s has acknowledged the revision %d after %d", m.name, w.rev, before)
		}
	}
}

// tryLock returns the fencing token of a lock that outlasts the drill, or 0 if it is not granted.
func (m *member) tryLock(name string) int64 {
	n, life := m.serving()
	if n == nil || name == "" {
		return 0
	}
	var locks *lockService
	m.set(func() { locks = m.locks })
	ctx, cancel := context.WithTimeout(life, time.Second)
	defer cancel()
	r, err := locks.Lock(ctx, lock.Connection{}, &lockpb.LockRequest{Name: []byte(name), Try: true, Ttl: 100_000})
	if err != nil || life.Err() != nil {
		return 0
	}
	return r.FencingToken
}

// reads reports whether a member answers a linearizable read, and sets its state.
func (m *member) reads(got *stage) bool {
	n, life := m.serving()
	if n == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(life, time.Second)
	defer cancel()
	return got.read(ctx, n) == nil
}

// awaitReading waits until each of the members has answered a read. Unlike awaitServing, it changes nothing.
func (u *latecomers) awaitReading(members ...*member) bool {
	for _, m := range members {
		if !u.await(recovery, func() bool { return m.reads(&stage{}) }) && !u.failed() {
			u.violate("%s must serve, but does not: %s", m.name, m.state())
		}
	}
	return !u.failed()
}

// rest stops the clients of the only generation that serves, and returns its state when the archive has it.
func (u *latecomers) rest(g *generation) (state stage) {
	g.resting.Store(true)
	time.Sleep(time.Second)
	if u.awaitArchived() && !u.await(recovery, func() bool { return g.members[0].reads(&state) }) {
		u.violate("cannot read from %s", g.members[0].name)
	}
	return state
}

// restartAll restarts all members of a generation that nothing may stop, perhaps while the archive hangs.
func (u *latecomers) restartAll(g *generation, hangs bool) {
	u.crash(g.members...)
	u.setWeather(bucketWeather{hangs: hangs})
	u.boot(g.members...)
	began, usual := u.now(), time.Second
	if len(g.members) > 1 {
		usual = 5 * time.Second // two elections
	}
	if u.awaitReading(g.members...) && hangs {
		if u.reached(startWithoutArchive); u.now()-began > archiveDelay+usual {
			u.violate("the start has taken %v, because the archive hangs", u.now()-began)
		}
	}
	u.setWeather(bucketWeather{})
}

// awaitAlarm waits until a member of a generation reports the alarm SPLIT.
func (u *latecomers) awaitAlarm(g *generation) {
	if !u.await(recovery, func() bool {
		for _, m := range g.members {
			if n, _ := m.serving(); n != nil && n.Health().Split != "" {
				return true
			}
		}
		return false
	}) && !u.failed() {
		u.violate("the cluster of %s can know of its successor, but does not serve with the alarm", g.members[0].name)
	}
}

// checkNewest loses all members, and checks the state that a restore without options gives.
func (u *latecomers) checkNewest(want stage) {
	u.crash(u.all()...)
	time.Sleep(time.Second) // requests still reach the bucket
	if got, err := u.restore(u.machines[0], anyKey, archive.Target{}); !got.same(want) && !u.failed() {
		u.violate("the old cluster has taken no write, but a restore gives revision %d (%v), and the successor had %d", got.revision, err, want.revision)
	}
}
