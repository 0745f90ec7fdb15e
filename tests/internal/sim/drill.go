package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	members "github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server"
)

// way is a way to found a cluster and to bring it to its size.
type way struct {
	name  string
	alone bool // the first member founds it, and its flags name no other
	join  bool // by --join instead of --initial-cluster
}

var ways = []way{
	{"--initial-cluster", false, false},
	{"member add to a lone founder", true, false},
	{"--join with --expect", false, true},
	{"--join to a lone founder", true, true},
}

// drill is a cluster whose operator makes a mistake. Only the goroutine of Drill starts and stops members.
type drill struct {
	*cluster
	dir    string
	rng    *rand.Rand
	way    way
	users  bool     // authentication is on
	holds  bool     // the first member holds the format level back until it is restarted
	hidden bool     // the network keeps the sides apart for a while, so both may serve
	early  diskCopy // of the first member, before the cluster has grown

	// The mistake sets what the checks expect.
	healthy  []*member     // must never be quarantined, and must serve in the end
	maySplit bool          // two sides have served while they could not reach each other
	since    time.Duration // the cluster may lack writes that began earlier

	keys        atomic.Int64 // number of the last key
	think       atomic.Int64 // pause of a writer, in nanoseconds
	book        sync.Mutex   // guards the fields below
	acked       []acked
	quarantined map[*member]string // members that were seen to be quarantined, with the reason
}

// Drill runs the drill of a seed, with its files in dir. It must be called in a testing/synctest bubble. Successive
// seeds go through all mistakes, ways of founding, and whether the sides reach each other at once.
func Drill(seed uint64, dir string) *Result {
	drawYear(seed)
	rng := rand.New(rand.NewPCG(seed, 11))
	s := newShape(rng, 0)
	s.snapshotCount, s.catchUp, s.batch, s.slowFiles, s.slowDisk = uint64(5+rng.IntN(10)), 1, 150*time.Millisecond, 0, s.slowDisk/4
	c, err := newCluster(seed, s, dir)
	if err != nil {
		return &Result{Violations: []Violation{{What: err.Error()}}, Report: err.Error()}
	}
	mistake, round := mistakes[seed%uint64(len(mistakes))], seed/uint64(len(mistakes))
	d := &drill{cluster: c, dir: dir, rng: rng, way: ways[round/2%4], hidden: round%2 == 1, users: round%3 != 0, quarantined: map[*member]string{}}
	c.network.certified = rng.IntN(2) == 0
	d.holds = rng.IntN(2) == 0
	d.think.Store(int64(400 * time.Millisecond))
	for _, m := range c.all() {
		c.wg.Go(func() { d.keepWriting(m) })
	}
	if d.build() {
		d.healthy = c.all()
		c.timeline.add("fault", "begins: %s", mistake.name)
		mistake.make(d)
		d.check()
	}
	d.mend()
	c.close()
	r := &Result{Stats: Stats{Rare: c.stats.Rare, Starts: c.stats.Starts, Virtual: c.now()}, Violations: c.violations}
	if c.failed() {
		r.Report = fmt.Sprintf("drill of seed %d: %s; %d members by %s; hidden %t, authentication %t, certificates %t\n\nviolations:\n  %s\n\nevents:\n%s",
			seed, mistake.name, s.members, d.way.name, d.hidden, d.users, c.network.certified, c.violations[0].What, c.timeline.between(0, c.violations[0].At, 400))
	}
	return r
}

// skipToPresent moves the time of the bubble from 2000 to 2027. The short revision clock and the clock for the first
// term of a restored cluster count only from 2025.
func skipToPresent() { time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) }

// drawYear skips to the present for half of the seeds. The others run like a machine whose clock was never set.
func drawYear(seed uint64) {
	if rand.New(rand.NewPCG(seed, 40)).IntN(2) == 0 {
		skipToPresent()
	}
}

// build founds the cluster and brings it to its size.
func (d *drill) build() bool {
	all := d.all()
	founders := all
	if d.way.alone {
		founders = all[:1]
	}
	for _, m := range founders {
		d.setFlags(m, founders, true)
	}
	if d.boot(founders...); !d.awaitServing(founders...) {
		return false
	}
	if d.users {
		d.enableUsers()
	}
	d.idle(time.Second)
	d.early = d.copyOf(all[0])
	for _, m := range all[len(founders):] {
		if !d.way.join || d.users && !d.network.certified {
			d.add(m.url, false)
		}
		d.setFlags(m, all[:m.i+1], false)
		if d.boot(m); !d.awaitServing(m) {
			return false
		}
	}
	d.idle(time.Second)
	for _, m := range all {
		if n := m.running(); d.holds && n != nil && n.FormatLevel() != members.FirstLevel {
			d.violate("%s has the format level %d, although a member holds it back", m.name, n.FormatLevel())
		}
	}
	return !d.failed()
}

// setFlags gives a member flags with the present addresses of the listed ones.
func (d *drill) setFlags(m *member, listed []*member, founds bool) {
	var urls, named []string
	for _, o := range listed {
		urls, named = append(urls, o.url), append(named, o.name+"="+o.url)
	}
	m.set(func() {
		m.flags = func(cfg *server.Config) {
			cfg.InitialCluster, cfg.NewCluster = strings.Join(named, ","), founds
			if d.holds && m.i == 0 && m.lives == 0 {
				cfg.MaxFormatLevel = members.FirstLevel
			}
			if d.way.join {
				cfg.InitialCluster, cfg.NewCluster, cfg.ClusterToken = "", false, ""
				cfg.Join, cfg.Network = urls, m.forming()
			}
			if d.way.join && founds {
				cfg.Expect = len(urls)
			}
		}
	})
}

// set calls f with mu held.
func (m *member) set(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (d *drill) enableUsers() {
	for _, r := range []*requestpb.InternalRaftRequest{
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}},
		{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{AuthEnable: &rpcpb.AuthEnableRequest{}},
	} {
		d.insist("enable authentication", func(ctx context.Context, n *server.Node) error {
			_, err := n.ChangeUsers(ctx, r)
			return err
		})
	}
}

// add adds a member, and returns its id.
func (d *drill) add(url string, learner bool) (id uint64) {
	d.insist("add a member", func(ctx context.Context, n *server.Node) error {
		list, err := n.MemberList(ctx, true)
		if i := slices.IndexFunc(list, func(m *rpcpb.Member) bool { return slices.Contains(m.PeerURLs, url) }); i >= 0 {
			id = list[i].ID // added by an earlier call
		} else if err == nil {
			var m *rpcpb.Member
			m, _, err = n.MemberAdd(ctx, []string{url}, learner)
			id = m.GetID()
		}
		return err
	})
	return id
}

// insist calls f with a leader until it succeeds.
func (d *drill) insist(what string, f func(context.Context, *server.Node) error) {
	d.insistAt(d.all(), what, f)
}

// insistAt is like insist, with a leader among the given members.
func (d *drill) insistAt(group []*member, what string, f func(context.Context, *server.Node) error) {
	var err error
	if !d.await(recovery, func() bool {
		return slices.ContainsFunc(group, func(m *member) bool {
			n, life := m.serving()
			if n == nil || n.Leader() != n.ID() {
				return false
			}
			ctx, cancel := context.WithTimeout(life, 2*time.Second)
			defer cancel()
			err = f(ctx, n)
			return err == nil
		})
	}) {
		d.violate("a healthy majority cannot %s: %v", what, err)
	}
}

// await reports whether ok becomes true within a time, and before a violation.
func (d *drill) await(limit time.Duration, ok func() bool) bool {
	for end := d.now() + limit; d.now() < end && !d.failed(); time.Sleep(50 * time.Millisecond) {
		if ok() {
			return true
		}
	}
	return false
}

// boot starts members, each a little after the other. It does not wait, since a start may need other members.
func (d *drill) boot(group ...*member) {
	for _, m := range group {
		d.wg.Go(func() { d.revive(m) })
		time.Sleep(time.Duration(1+d.rng.IntN(400)) * time.Millisecond)
	}
}

// crash kills members or cuts their power.
func (d *drill) crash(group ...*member) {
	d.waitIdle()
	for _, m := range group {
		m.cut(d.rng.IntN(2) == 0)
	}
	for _, m := range group {
		m.settleVolume()
	}
}

// idle waits for between least and twice as long.
func (d *drill) idle(least time.Duration) {
	time.Sleep(least + time.Duration(d.rng.Int64N(int64(least))))
}

// isolate separates a group from the other members, and ends an earlier separation.
func (d *drill) isolate(group ...*member) {
	inside := map[uint64]bool{}
	var names []string
	for _, m := range group {
		inside[m.id], names = true, append(names, m.name)
	}
	d.timeline.add("fault", "isolated: %v", names)
	d.network.set(func() { d.network.cuts[0] = func(from, to uint64) bool { return inside[from] != inside[to] } })
}

// mend ends the faults of the network and the disks.
func (d *drill) mend() {
	d.isolate()
	for _, m := range d.all() {
		m.stalls.end()
	}
}

func (d *drill) anyone() *member { return d.all()[d.rng.IntN(len(d.all()))] }

func (d *drill) allBut(m *member) []*member { return slices.Delete(slices.Clone(d.all()), m.i, m.i+1) }

func (d *drill) copyOf(m *member) diskCopy {
	old, err := m.copyDisk()
	d.must(err)
	return old
}

func (d *drill) must(err error) {
	if err != nil {
		d.violate("a step of the operator has failed: %v", err)
	}
}
