package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// Site is a cluster with the means to inject faults.
type Site struct {
	Cluster *cluster.Cluster
	Network *Network // nil for a site of NewSiteOn
	Disks   []*Disk  // one for each member; nil if disks cannot be slow
	Small   *SmallDisk
	Groups  [][]string // names of clients that are cut off together

	setLink func(from, to string, rule Rule)

	restarts sync.Mutex // held while members are started; taken before mu

	begin time.Time // start of the run

	mu      sync.Mutex // guards the fields below
	members []*cluster.Member
	done    []Done
	counts  map[Kind]int
	// ended counts the members that ended by themselves because of a fault.
	ended int
	down  map[*cluster.Member]bool // members that may be down
}

// Done is a fault that was injected.
type Done struct {
	Fault
	From, To time.Duration // relative to the start of the run; To is 0 while the fault lasts
	Names    []string      // names of the victims
}

// NewSite starts a cluster behind a Network and, if the kernel permits it, with a Disk for each
// member. full is the index of the member whose disk can be full, or -1. The cluster ends with the
// test.
func NewSite(t testing.TB, size, full int, args ...string) *Site {
	t.Helper()
	s := newSite()
	s.Network = NewNetwork(s.owner)
	s.setLink = s.Network.Set
	t.Cleanup(s.Network.Close) // runs after all other cleanup functions
	s.start(t, cluster.PrepareWith(t, size, func(m *cluster.Member) { s.connect(t, m) }, args...), full)
	return s
}

// NewSiteOn is like NewSite for a prepared cluster on a network of the caller. setLink applies a rule to
// one direction of a link. The site has no Network, so it breaks no connections, and cannot add members.
func NewSiteOn(t testing.TB, c *cluster.Cluster, full int, setLink func(from, to string, rule Rule)) *Site {
	t.Helper()
	s := newSite()
	s.setLink = setLink
	s.start(t, c, full)
	return s
}

func newSite() *Site {
	return &Site{counts: map[Kind]int{}, down: map[*cluster.Member]bool{}}
}

// start gives the members of a prepared cluster their disks, and starts them.
func (s *Site) start(t testing.TB, c *cluster.Cluster, full int) {
	t.Helper()
	if err := CanSlow(); err != nil {
		t.Logf("cannot slow down disks, members stutter instead: %v", err)
	} else {
		for _, m := range c.Members {
			s.Disks = append(s.Disks, attachDisk(t, m))
		}
	}
	if full >= 0 {
		s.Small = NewSmallDisk(t, c.Members[full])
	}
	s.Cluster = c
	s.mu.Lock()
	s.members = c.Members
	s.mu.Unlock()
	c.Start(t)
	s.begin = time.Now()
}

// attachDisk returns a Disk that handles the fsyncs of a member. A Launch that the member already has
// still runs, before that of the Disk.
func attachDisk(t testing.TB, m *cluster.Member) *Disk {
	d := &Disk{}
	t.Cleanup(func() {
		m.Kill()
		d.Wait()
	})
	own := m.Launch
	if own == nil {
		m.Launch = d.Launch
		return d
	}
	m.Launch = func(cmd *exec.Cmd) (func(), error) {
		ownStarted, err := own(cmd)
		if err != nil {
			return nil, err
		}
		diskStarted, err := d.Launch(cmd)
		return func() {
			ownStarted()
			diskStarted()
		}, err
	}
	return d
}

// connect puts a member behind the Network.
func (s *Site) connect(t testing.TB, m *cluster.Member) {
	t.Helper()
	address, err := s.Network.Listen(m.Name, m.PeerURL[len("http://"):])
	if err != nil {
		t.Fatal(err)
	}
	m.Advertised = "http://" + address
	s.Network.Name(m.Name, m.ClientURL[len("http://"):])
}

// NewMember returns a member that has no data and has not been started. It is behind the Network, but not
// in Cluster, so no fault of a plan hits it.
func (s *Site) NewMember(t testing.TB, name string, args ...string) *cluster.Member {
	t.Helper()
	m := cluster.NewMember(t, name, args...)
	s.connect(t, m)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = append(slices.Clone(s.members), m)
	return m
}

// Shape returns the parameters for a plan for this site.
func (s *Site) Shape(length, ttl time.Duration) Shape {
	shape := Shape{Members: s.Cluster.Size(), Groups: len(s.Groups), Length: length, TTL: ttl, Full: -1, Slow: s.Disks != nil}
	if s.Small != nil {
		shape.Full = s.Small.index(s.Cluster)
	}
	return shape
}

// owner returns the member that has a socket. The mutex is needed because connections of the new
// processes may arrive before NewSite returns.
func (s *Site) owner(remote net.Addr) (string, error) {
	s.mu.Lock()
	members := s.members
	s.mu.Unlock()
	return owner(members, remote, s.Network.listening()...)
}

// Now returns the time since the start of the run.
func (s *Site) Now() time.Duration { return time.Since(s.begin) }

// Begin returns the start of the run.
func (s *Site) Begin() time.Time { return s.begin }

// Run injects the faults of a plan until the plan or ctx ends, and then removes all faults. It
// returns an error if a member ends by itself without a reason, or does not start again.
func (s *Site) Run(ctx context.Context, p Plan) error {
	offset := s.Now() // the times of the plan are relative to now
	var wait sync.WaitGroup
	var failed [2]error
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for i, all := range [2][]Fault{p.Processes, p.Links} {
		wait.Go(func() {
			if failed[i] = s.lane(ctx, all, offset); failed[i] != nil {
				cancel()
			}
		})
	}
	wait.Wait()
	return errors.Join(failed[:]...)
}

func (s *Site) lane(ctx context.Context, all []Fault, offset time.Duration) error {
	for _, f := range all {
		switch late := s.Now() - offset - f.At; {
		case late > f.For: // the previous fault took too long
			continue
		case !pause(ctx, -late):
			return nil
		}
		victims := s.victims(ctx, f)
		i := s.note(f, victims)
		undo, err := s.inject(f, victims)
		if err == nil {
			pause(ctx, f.At+f.For-(s.Now()-offset))
			err = undo()
		}
		s.settle(i)
		if err != nil {
			return fmt.Errorf("%v: %w", f, err)
		}
	}
	return nil
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(max(d, 0)):
		return true
	}
}

// victims returns the members that a fault affects.
func (s *Site) victims(ctx context.Context, f Fault) []*cluster.Member {
	if f.Kind == CutClient {
		return nil
	}
	order := slices.Clone(f.Victims)
	if f.Leader {
		if leader, err := s.leader(ctx); err == nil {
			if i := slices.Index(order, leader); i >= 0 {
				order[0], order[i] = order[i], order[0]
			} else {
				order[0] = leader
			}
		}
	}
	var all []*cluster.Member
	for _, n := range order {
		all = append(all, s.Cluster.Members[n])
	}
	return all
}

func (s *Site) leader(ctx context.Context) (int, error) {
	m, err := s.Cluster.FindLeader(ctx)
	if err != nil {
		return 0, err
	}
	return slices.Index(s.Cluster.Members, m), nil
}

func (s *Site) note(f Fault, victims []*cluster.Member) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := Done{Fault: f, From: s.Now()}
	for _, m := range victims {
		d.Names = append(d.Names, m.Name)
	}
	if f.Kind == CutClient {
		for _, g := range f.Victims {
			d.Names = append(d.Names, s.Groups[g]...)
		}
	}
	s.counts[f.Kind]++
	s.done = append(s.done, d)
	return len(s.done) - 1
}

func (s *Site) settle(i int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done[i].To = s.Now()
}

// Done returns the faults so far.
func (s *Site) Done() []Done {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.done)
}

// Count returns the number of faults, in total and by kind, and the number of members that ended by
// themselves because of a fault.
func (s *Site) Count() (all int, kinds map[Kind]int, ended int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kinds = map[Kind]int{}
	for k, n := range s.counts {
		kinds[k], all = n, all+n
	}
	return all, kinds, s.ended
}

// LastDisturbance returns the time of the last disturbance between from and to, or from if there
// was none.
func (s *Site) LastDisturbance(from, to time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.done {
		end := d.To
		if end == 0 {
			end = to
		}
		if d.From <= to && end > from {
			from = max(from, min(end, to))
		}
	}
	return from
}
