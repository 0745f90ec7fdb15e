package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/simfs"
	members "github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server"
)

// recovery is the longest time that a cluster may take to serve again after its faults have ended.
// It includes waiting for old timeouts.
const recovery = 30 * time.Second

// cluster holds the members of a run and the state that all parts of the run share.
type cluster struct {
	seed     uint64
	shape    shape
	begun    time.Time
	initial  string
	network  *network
	timeline *timeline
	history  *history
	ledger   *ledger
	wg       sync.WaitGroup
	closing  atomic.Bool     // members are not started again
	healthy  atomic.Bool     // all faults and their aftermath are over, so each request must be answered
	stop     context.Context // ends when the workload ends
	stopNow  context.CancelFunc
	stopNet  context.CancelFunc
	outage   outage            // used by Run's goroutine; zero until there was an outage
	struck   map[int][]*member // members that each fault of the plan has affected; used by Run's goroutine
	cures    map[int]func()    // end the ailments of the plan; used by Run's goroutine
	earlier  map[int][]byte    // the data file at the beginning of each Rot; used by Run's goroutine
	probes   []*watcher        // see member.probe; used by Run's goroutine

	mu         sync.Mutex // guards the fields below, and the standing of members
	members    []*member  // all members that the cluster has or had, in the order in which they were added
	violations []Violation
	disturbed  []time.Duration // times after which a lease may have its full TTL again, ascending
	stats      Stats
}

// Violation is a broken promise.
type Violation struct {
	At   time.Duration // when it was noticed, or when the wrong event happened
	What string
}

func peerURL(i int) string { return fmt.Sprintf("http://m%d:2380", i+1) }

// newCluster prepares a cluster whose members keep their files in dir.
func newCluster(seed uint64, s shape, dir string) (*cluster, error) {
	c := &cluster{
		seed: seed, shape: s, begun: time.Now(), network: newNetwork(seed), struck: map[int][]*member{},
		history: &history{}, ledger: newLedger(), cures: map[int]func(){}, earlier: map[int][]byte{},
	}
	c.timeline = &timeline{begun: c.begun}
	c.stop, c.stopNow = context.WithCancel(context.Background())
	carrying, stop := context.WithCancel(context.Background())
	c.stopNet = stop
	var initial []string
	for i := range s.members {
		initial = append(initial, fmt.Sprintf("m%d=%s", i+1, peerURL(i)))
	}
	c.initial = strings.Join(initial, ",")
	found, err := members.ParseInitialCluster(c.initial, "sim")
	if err != nil {
		return nil, err
	}
	for range s.members {
		c.newMember(dir, func(m *member) {
			for _, f := range found {
				if f.Name == m.name {
					m.id = uint64(f.ID)
				}
			}
		})
	}
	c.wg.Go(func() { c.network.carry(carrying) })
	return c, nil
}

// newMember appends a member that keeps its files in a directory below dir. identify sets its id, and
// whatever else the other goroutines may read at once.
func (c *cluster) newMember(dir string, identify func(*member)) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := len(c.members)
	m := &member{c: c, i: i, name: fmt.Sprintf("m%d", i+1), url: peerURL(i), standing: belongs, tick: c.shape.ticks[i%len(c.shape.ticks)]}
	m.dir = filepath.Join(dir, m.name)
	m.rng = rand.New(rand.NewPCG(c.seed, uint64(1000+i)))
	m.turn, m.mem, m.plan = make(chan struct{}, 1), simfs.NewMem(), &simfs.Plan{}
	identify(m)
	c.members = append(c.members, m)
	return m
}

// all returns all members that the cluster has or had.
func (c *cluster) all() []*member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members // elements never change
}

// member returns the member with an id, or nil if there is none.
func (c *cluster) member(id uint64) *member {
	for _, m := range c.all() {
		if m.id == id {
			return m
		}
	}
	return nil
}

// now returns the virtual time since the start of the run.
func (c *cluster) now() time.Duration { return time.Since(c.begun) }

// violate records a violation at the current time.
func (c *cluster) violate(format string, args ...any) { c.violateAt(c.now(), format, args...) }

func (c *cluster) violateAt(at time.Duration, format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	c.timeline.add("BROKEN", "%s", what)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.violations = append(c.violations, Violation{at, what})
}

func (c *cluster) failed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.violations) > 0
}

func (c *cluster) count(f func(*Stats)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.stats)
}

// disturb records a time from which a lease may have its full TTL again: a fault begins or ends, or
// the leader changes.
func (c *cluster) disturb() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disturbed = append(c.disturbed, c.now())
}

// onLogLine is called with the message of each line that a member logs.
func (c *cluster) onLogLine(message string) {
	switch message {
	case "leader changed":
		c.disturb()
		c.count(func(s *Stats) { s.LeaderChanges++ })
	case "applied snapshot":
		c.count(func(s *Stats) { s.Snapshots++ })
	}
}

// waitIdle waits until all goroutines are blocked, including those that use a disk.
func (c *cluster) waitIdle() { synctest.Wait() }

// waitResumed waits while a member is paused. Clients call it before and after each request,
// because neither the request nor the response gets through during a pause.
func (c *cluster) waitResumed(ctx context.Context, member int) {
	if over := c.network.paused(c.all()[member].id); over != nil {
		select {
		case <-over:
		case <-ctx.Done():
		}
	}
}

// revive starts a member if it is down and belongs to the cluster.
func (c *cluster) revive(m *member) {
	m.discard()
	if s := m.stands(); s == joining || s == leaving || s == gone || s == lost && m.joins {
		return // memberAdmin starts it
	}
	if err := m.start(); err != nil {
		c.violate("%v", err)
	}
}

// pick returns the index and the node of a running member drawn by r, and a context that ends when
// the node does. The node is nil if no member is running.
func (c *cluster) pick(r *rand.Rand) (int, *server.Node, context.Context) {
	all := c.all()
	first := r.IntN(len(all))
	for k := range all {
		i := (first + k) % len(all)
		if n, ctx := all[i].live(); n != nil {
			return i, n, ctx
		}
	}
	return 0, nil, nil
}

// leader returns a running node that considers itself the leader, or nil if there is none.
func (c *cluster) leader() *server.Node {
	for _, m := range c.all() {
		if n, _ := m.live(); n != nil && n.Leader() == n.ID() {
			return n
		}
	}
	return nil
}

// transfer asks the leader to transfer its leadership to m.
func (c *cluster) transfer(m *member) {
	n := c.leader()
	if n == nil {
		return
	}
	c.wg.Go(func() {
		ctx, cancel := context.WithTimeout(c.stop, 2*time.Second)
		defer cancel()
		_ = n.MoveLeader(ctx, m.id) // may fail for many reasons
	})
}

// found starts all members and waits until they serve.
func (c *cluster) found() bool {
	for _, m := range c.all() {
		c.revive(m)
	}
	if !c.settle() {
		return false
	}
	for _, m := range c.all() { // a member that has published itself can detect later that its files are lost
		n, life := m.live()
		if n == nil {
			c.violate("%s is not running, although there was no fault", m.name)
			return false
		}
		select {
		case <-n.Ready():
			continue
		case <-life.Done():
		case <-time.After(recovery):
		}
		c.violate("%s did not publish itself", m.name)
		return false
	}
	return true
}

// settle waits until all members run and can read from the leader.
func (c *cluster) settle() bool {
	begin := c.now()
	for _, m := range c.all() {
		if m.stands() == damaged && !m.waitRepaired() {
			return false
		}
	}
	for _, m := range c.all() {
		if m.stands() != belongs {
			continue
		}
		n, ctx := m.live()
		if n == nil {
			c.violate("%s is not running, although all faults have ended", m.name)
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, recovery)
		for {
			if n.LinearizableWait(ctx) == nil {
				break
			}
			if ctx.Err() != nil {
				cancel()
				c.violate("%s still cannot read %v after all faults ended", m.name, c.now()-begin)
				return false
			}
			time.Sleep(10 * time.Millisecond)
		}
		cancel()
	}
	for _, m := range c.all() {
		if m.stands() == lost && !m.waitEnded() {
			return false
		}
	}
	return true
}

// heal ends all faults and starts all members that are down.
func (c *cluster) heal() {
	c.network.set(func() {
		c.network.weather = weather{}
		clear(c.network.cuts)
	})
	for _, m := range c.all() {
		c.network.resume(m.id, true)
	}
	c.waitIdle()
	for _, m := range c.all() {
		m.mu.Lock()
		sick := m.up && m.sick
		m.mu.Unlock()
		if sick {
			m.cut(false)
		}
		c.revive(m)
	}
	c.disturb()
}

// close stops all members and waits for all goroutines.
func (c *cluster) close() {
	c.closing.Store(true)
	c.stopNow()
	c.waitIdle()
	for _, m := range c.all() {
		m.cut(true)
	}
	c.stopNet()
	c.wg.Wait()
}
