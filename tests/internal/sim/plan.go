package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server/space"
)

// Kind is a kind of fault.
type Kind string

// The kinds of faults.
const (
	Weather   Kind = "weather"    // messages are lost, duplicated, delayed and reordered
	Partition Kind = "partition"  // a group of members and the other members cannot reach each other
	OneWay    Kind = "one-way"    // a group of members can receive from the others, but not send to them
	Refuse    Kind = "refuse"     // a firewall refuses the connections between the leader and all others, or a group of them
	Pause     Kind = "pause"      // a member does nothing; it receives what was sent meanwhile afterwards
	Power     Kind = "power"      // a member loses power while its disk is idle
	PowerIn   Kind = "power-in"   // a member loses power during an operation of its disk
	PowerAll  Kind = "power-all"  // all members lose power at once
	Killed    Kind = "kill"       // a member's process is killed
	SyncFails Kind = "sync-fails" // an fsync of a member's disk fails
	DiskFull  Kind = "disk-full"  // a member's disk gets full during a write; the member continues when there is space
	TornWrite Kind = "torn-write" // a write to a member's disk fails halfway
	Restart   Kind = "restart"    // a member is stopped in an orderly way and started again
	Transfer  Kind = "transfer"   // leadership is transferred to a member
	Stall     Kind = "stall"      // all members are paused, as if they shared a machine that stands still
	Flip      Kind = "flip"       // a member is stopped, and its WAL is damaged
	Rot       Kind = "rot"        // the data file of a member is damaged at the end of the fault, while it runs or is stopped
	Wipe      Kind = "wipe"       // a member is killed and loses its files; it must not take part again
)

// Fault is one fault. It begins at At and lasts for For.
type Fault struct {
	At, For time.Duration
	Kind    Kind
	Member  int    // the affected member, as an index of the present members (cluster.targets)
	Group   uint64 // members in the group of Partition, OneWay and Refuse, one bit each
	Count   int    // number of disk operations before the fault happens; for a link, it selects the other end; for Rot, the harm
	Sync    bool   // count fsyncs instead of writes; for Refuse, all members instead of the group; for Rot, stop the member
	Weather weather
	Leader  bool          // an ailment affects the leader instead of Member, if there is one
	Delay   time.Duration // of each fsync for SlowDisk, and of each pause for Starved
}

// String returns the fault as one line.
func (f Fault) String() string {
	s := fmt.Sprintf("%8.3fs +%.3fs %-10s", f.At.Seconds(), f.For.Seconds(), f.Kind)
	switch f.Kind {
	case Weather:
		return s + " " + f.Weather.String()
	case SlowDisk, Starved, BadNetwork, BadLink, LinkDown, HalfLink:
		return s + f.describeAilment()
	case Partition, OneWay:
		return s + fmt.Sprintf(" group=%05b", f.Group)
	case Refuse:
		return s + fmt.Sprintf(" all=%v group=%05b", f.Sync, f.Group)
	case PowerAll, Stall:
		return s
	case Rot:
		return s + fmt.Sprintf(" m%d, stopped: %v, harm %d", f.Member+1, f.Sync, f.Count)
	case DiskFull:
		return s + fmt.Sprintf(" m%d, data file: %v", f.Member+1, f.Count%3 == 0)
	case PowerIn, SyncFails, TornWrite:
		if commit, written := f.atCommit(); commit {
			return s + fmt.Sprintf(" m%d at a commit of the data file (after the file is written: %v)", f.Member+1, written)
		}
		return s + fmt.Sprintf(" m%d after %d operations (fsyncs: %v)", f.Member+1, f.Count, f.Sync)
	}
	return s + fmt.Sprintf(" m%d", f.Member+1)
}

// atCommit reports whether a PowerIn fault happens at a commit of the data file instead of during
// an operation of the WAL. written reports whether it happens after the file is written instead of
// before.
func (f Fault) atCommit() (commit, written bool) {
	return f.Kind == PowerIn && f.Count < 20, f.Count < 4
}

// shape holds the parameters that do not change during a run.
type shape struct {
	members       int
	snapshotCount uint64
	catchUp       uint64
	holds         bool          // entries are held for members that are down
	segment       int64         // size of a WAL segment in bytes
	batch         time.Duration // longest age of applied changes that are not in the data file
	slowDisk      time.Duration // longest duration of an fsync; 0 means none
	// longest duration of deleting a WAL segment; 0 means none. Commits of the data file are slowed
	// down by up to an eighth of it.
	slowFiles    time.Duration
	ticks        []time.Duration // virtual duration of one tick of each member
	keys         int             // number of registers
	clients      int
	think        time.Duration // longest pause of a client between two operations
	compactEvery time.Duration
	leaseTTL     [2]int // the shortest and longest TTL that clients request, in seconds
	// policy of automatic compaction. It is zero in the runs of seeds, because the watchers must
	// receive all events even if they are held up for long.
	autoCompaction space.Retention
	priorities     bool // the voters have different priorities
	forms          bool // the members find each other by --join, see formed

	scaled bool // see scaleDown
	rots   bool // data files are damaged
}

// keepLog makes the members keep their whole WAL, so that nobody needs a snapshot.
func (s *shape) keepLog() { s.snapshotCount, s.catchUp = wholeLog, wholeLog }

const wholeLog = 1 << 40

// nominalTick is the duration of a tick on a member's own clock.
const nominalTick = 100 * time.Millisecond

// rate returns the speed of a member's clock relative to virtual time.
func (s shape) rate(i int) float64 { return float64(nominalTick) / float64(s.ticks[i]) }

// rates returns the rates of the slowest and the fastest clock, including virtual time with rate 1.
func (s shape) rates() (slowest, fastest float64) {
	slowest, fastest = 1, 1
	for i := range s.ticks {
		slowest, fastest = min(slowest, s.rate(i)), max(fastest, s.rate(i))
	}
	return slowest, fastest
}

// shortest returns the shortest virtual time that a lease with this TTL may last: that on the fastest
// clock. A change of leader between clocks of different rates does not shorten it.
func (s shape) shortest(ttl time.Duration) time.Duration {
	_, fastest := s.rates()
	return time.Duration(float64(ttl) / fastest)
}

// longest returns the longest virtual time that a lease with this TTL lasts on the slowest clock.
func (s shape) longest(ttl time.Duration) time.Duration {
	slowest, _ := s.rates()
	return time.Duration(float64(ttl) / slowest)
}

// maxKeys is the largest number of registers.
const maxKeys = 8

// newShape draws the parameters of a run.
func newShape(r *rand.Rand, members int) shape {
	s := shape{
		members: members, keys: 2 + r.IntN(maxKeys-3), clients: 3 + r.IntN(4),
		snapshotCount: uint64(20 + r.IntN(300)), catchUp: uint64(1 + r.IntN(60)),
		segment:      int64(16+r.IntN(32)) << 10,
		batch:        time.Duration(20+r.IntN(2000)) * time.Millisecond,
		think:        time.Duration(10+r.IntN(120)) * time.Millisecond,
		compactEvery: time.Duration(500+r.IntN(4000)) * time.Millisecond,
	}
	if s.members == 0 {
		s.members = 3 + 2*(r.IntN(4)/3) // one in four runs has 5 members
	}
	if r.IntN(3) == 0 {
		s.slowDisk = time.Duration(1+r.IntN(60)) * time.Millisecond
	}
	if r.IntN(2) == 0 { // committed entries wait for the apply loop meanwhile
		s.slowFiles = time.Duration(1+r.IntN(800)) * time.Millisecond
	}
	s.leaseTTL = [2]int{1, 6}
	if r.IntN(4) == 0 { // long enough for checkpoints of the remaining TTL
		s.leaseTTL = [2]int{19, 25}
	}
	skewed := r.IntN(2) == 0
	for range s.members {
		tick := nominalTick
		if skewed { // clocks with different rates
			tick = time.Duration(80+r.IntN(40)) * time.Millisecond
		}
		s.ticks = append(s.ticks, tick)
	}
	return s
}

// Plan draws the faults of a run, in order of time. The same seed, number of members and length
// result in the same plan.
func Plan(r *rand.Rand, members int, length time.Duration) []Fault {
	var plan []Fault
	last := Fault{For: 7*time.Second + time.Duration(r.IntN(4000))*time.Millisecond, Kind: Stall}
	stalls := r.IntN(5) == 0 && length > 2*last.For
	if stalls { // no other fault follows, so that the leader remains the leader
		length -= last.For
		last.At = length
	}
	at := 2 * time.Second // the cluster is founded first
	rough := 1 + r.IntN(3)
	for {
		at += time.Duration(100+r.IntN(4000/rough)) * time.Millisecond
		f := drawFault(r, members)
		f.At, f.For = at, time.Duration(50+r.IntN(3500))*time.Millisecond
		switch f.Kind {
		case Pause: // long enough for leases to expire
			f.For *= time.Duration(1 + r.IntN(2))
		case Stall: // long enough for requests to time out
			f.For *= time.Duration(1 + r.IntN(4))
		}
		if f.At+f.For > length {
			break
		}
		plan = append(plan, f)
	}
	if stalls {
		plan = append(plan, last)
	}
	if room := length - 12*time.Second; r.IntN(4) == 0 && room > 0 { // the member can be repaired before the next damage
		plan = append(plan, drawRot(r, members, room)...)
	} else if room := length - 3*time.Second; r.IntN(4) == 0 && room > 0 {
		for range 1 + r.IntN(3) { // the second one has an effect only if the first member was replaced, since a majority must remain
			plan = append(plan, Fault{At: 2*time.Second + time.Duration(r.Int64N(int64(room))), For: time.Second, Kind: Wipe, Member: r.IntN(members)})
		}
	}
	plan = append(plan, drawAilments(r, members, length)...)
	slices.SortStableFunc(plan, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return plan
}

// drawRot draws damage of data files within the time room. Sometimes it strikes two members at once.
func drawRot(r *rand.Rand, members int, room time.Duration) (plan []Fault) {
	for range 2 + r.IntN(3) {
		f := Fault{At: 2*time.Second + time.Duration(r.Int64N(int64(room))), For: 3 * time.Second, Kind: Rot, Member: r.IntN(members)}
		for range 1 + r.IntN(3)/2 {
			f.Member, f.Count, f.Sync = (f.Member+1)%members, r.IntN(1000), r.IntN(3) == 0
			plan = append(plan, f)
		}
	}
	return plan
}

func drawFault(r *rand.Rand, members int) Fault {
	f := Fault{Member: r.IntN(members), Count: r.IntN(40), Sync: r.IntN(2) == 0}
	f.Group = 1 << f.Member
	if r.IntN(3) == 0 { // a group of two, which may not contain the leader
		f.Group |= 1 << r.IntN(members)
	}
	kinds := []Kind{
		Weather, Weather, Partition, Partition, Partition, OneWay, OneWay, Pause, Pause, Power, Power, PowerIn, PowerIn, PowerIn,
		PowerAll, Killed, Killed, SyncFails, DiskFull, TornWrite, Restart, Transfer, Transfer, Stall, Flip, Refuse, Refuse,
	}
	f.Kind = kinds[r.IntN(len(kinds))]
	if f.Kind == Weather {
		f.Weather = weather{drop: 0.3 * r.Float64() * r.Float64(), dup: 0.3 * r.Float64() * r.Float64(), reorder: r.IntN(2) == 0}
		if r.IntN(2) == 0 {
			f.Weather.delay = time.Duration(1 + r.Int64N(int64(300*time.Millisecond)))
		}
	}
	return f
}

// step is the start or the end of a fault.
type step struct {
	at time.Duration
	do func()
}

// run plays the faults until all have ended. Only its goroutine starts and stops members.
func (c *cluster) run(plan []Fault) {
	var steps []step
	for i, f := range plan {
		steps = append(steps,
			step{f.At, func() {
				c.timeline.add("fault", "begins: %v", f)
				c.disturb()
				c.count(func(s *Stats) { s.Faults++ })
				c.begin(i, f)
			}},
			step{f.At + f.For, func() { c.disturb(); c.end(i, f); c.timeline.add("fault", "ends: %v", f) }})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	for _, s := range steps {
		if c.failed() {
			return
		}
		time.Sleep(s.at - time.Since(c.begun))
		s.do()
	}
}

// targets returns the members that a fault affects. If members join, they take turns with the others.
func (c *cluster) targets(f Fault) (out []*member) {
	var present, joiners, replicas []*member
	for _, m := range c.all() {
		switch s := m.stands(); {
		case m.replica:
			replicas = append(replicas, m)
		case s == belongs, s == damaged, s == lost:
			present = append(present, m)
		case s == joining:
			joiners = append(joiners, m)
		}
	}
	switch f.Kind {
	case Weather:
		return nil
	case PowerAll, Stall:
		return slices.Concat(present, joiners, replicas)
	case Partition, OneWay, Refuse:
		for i, m := range append(present, joiners...) {
			if f.Group&(1<<i) != 0 || f.Kind == Refuse && f.Sync {
				out = append(out, m)
			}
		}
		if f.Count%4 != 0 { // mostly, the replica is cut off with the minority
			out = append(out, replicas...)
		}
		return out
	}
	if len(replicas) > 0 && f.Count%4 == 1 && f.Kind != Wipe && f.Kind != Rot {
		present = replicas
	}
	if len(joiners) > 0 && f.Count%2 == 0 {
		present = joiners
	}
	if leader := c.leader(); f.Leader && leader != nil {
		return []*member{c.member(leader.ID())}
	}
	return []*member{present[f.Member%len(present)]}
}

// begin starts a fault.
func (c *cluster) begin(i int, f Fault) {
	struck := c.targets(f)
	c.struck[i] = struck
	var m *member // the only one, for most kinds
	if len(struck) > 0 {
		m = struck[0]
	}
	op := simfs.OpWrite
	if f.Sync {
		op = simfs.OpSync
	}
	switch f.Kind {
	case Weather:
		c.network.set(func() { c.network.weather = f.Weather })
	case Partition, OneWay:
		c.partition(i, struck, f.Kind == Partition)
	case Refuse:
		if leader := c.leader(); leader != nil {
			c.network.firewall(i, []*member{c.member(leader.ID())}, struck)
		}
	case Pause, Stall:
		for _, m := range struck {
			c.network.pause(m.id, time.Now().Add(f.For))
		}
	case Power, Killed:
		c.waitIdle()
		m.cut(f.Kind == Killed)
	case Wipe:
		c.waitIdle()
		m.wipe()
	case Flip:
		m.stop()
		m.flip()
	case Rot:
		c.earlier[i] = m.readData()
	case PowerIn:
		if commit, written := f.atCommit(); commit {
			m.cutAtCommit(written)
		} else {
			m.cutDuring(op, f.Count)
		}
	case PowerAll:
		c.waitIdle()
		for _, m := range struck {
			m.cut(false)
		}
	case SyncFails:
		m.fail(simfs.Fault{Op: simfs.OpSync, After: f.Count, Times: 1, Err: syscall.EIO})
	case DiskFull:
		if f.Count%3 == 0 { // the WAL has a disk of its own
			m.fill()
			return
		}
		m.fail(simfs.Fault{Op: simfs.OpWrite, Times: 1, Short: f.Count % 10 * vfs.SectorSize, Err: syscall.ENOSPC}) // the last space
		m.fail(simfs.Fault{Op: simfs.OpWrite | simfs.OpCreate | simfs.OpPreallocate, Err: syscall.ENOSPC})
	case TornWrite:
		m.fail(simfs.Fault{Op: simfs.OpWrite, After: f.Count, Err: syscall.EIO, Torn: func(sector int) bool { return (sector+f.Count)%2 == 0 }})
	case Restart:
		m.stop()
	case Transfer:
		c.transfer(m)
	case SlowDisk, Starved, BadNetwork, BadLink, LinkDown, HalfLink:
		c.cures[i] = c.afflict(i, f, m, c.otherEnd(m, f.Count))
	}
}

// partition cuts the links from a group to the other members, and those back if both is set.
func (c *cluster) partition(key int, group []*member, both bool) {
	inside := func(id uint64) bool { return slices.ContainsFunc(group, func(m *member) bool { return m.id == id }) }
	c.network.set(func() {
		c.network.cuts[key] = func(from, to uint64) bool {
			return inside(from) && !inside(to) || both && inside(to) && !inside(from)
		}
	})
}

// end ends a fault. It starts members that are down.
func (c *cluster) end(i int, f Fault) {
	struck := c.struck[i]
	switch f.Kind {
	case Weather:
		c.network.set(func() { c.network.weather = weather{} })
	case Partition, OneWay, Refuse:
		c.network.set(func() { delete(c.network.cuts, i) })
	case Pause, Stall:
		for _, m := range struck {
			c.network.resume(m.id, false)
		}
	case SlowDisk, Starved, BadNetwork, BadLink, LinkDown, HalfLink:
		c.cures[i]()
	case Flip:
		struck[0].refuse()
		c.revive(struck[0])
	case Rot:
		m := struck[0]
		if f.Sync && m.stands() == belongs {
			m.stop()
		}
		m.damage(rand.New(rand.NewPCG(c.seed, uint64(80000+f.Count))), c.earlier[i], f.Count%3 != 0)
		if f.Sync {
			c.revive(m)
		}
	case Power, PowerAll, Killed, Restart, Wipe:
		for _, m := range struck {
			c.revive(m)
		}
	case PowerIn, SyncFails, DiskFull, TornWrite:
		m := struck[0]
		m.mu.Lock()
		sick := m.up && m.sick
		m.mu.Unlock()
		if sick { // the disk fault has not happened yet; only a restart removes it
			c.waitIdle()
			m.cut(false)
		}
		c.revive(m)
	}
}

// describe returns a plan with one fault per line.
func describe(plan []Fault) string {
	var b strings.Builder
	for _, f := range plan {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}
