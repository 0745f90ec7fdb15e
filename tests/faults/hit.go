package faults

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

// Times for which a stuttering member is stopped and runs.
const (
	stutterStop = 60 * time.Millisecond
	stutterRun  = 20 * time.Millisecond
)

// inject starts a fault, and returns the function that ends it.
func (s *Site) inject(f Fault, victims []*cluster.Member) (undo func() error, err error) {
	switch f.Kind {
	case Kill, KillAll, Restart, SyncFails:
		s.mark(victims, true)
	}
	switch f.Kind {
	case Kill, KillAll:
		for _, m := range victims { // so that they die nearly at the same time
			m.Pause()
		}
		each(victims, (*cluster.Member).Kill)
	case Restart:
		each(victims, func(m *cluster.Member) { m.Stop() })
	case Pause, PauseLong:
		each(victims, (*cluster.Member).Pause)
	case Stutter:
		return s.stutter(victims), nil
	case SlowDisk:
		s.disks(victims, func(d *Disk) { d.Slow(f.By) })
		return func() error {
			s.disks(victims, func(d *Disk) { d.Slow(0) })
			return s.back(nil, false)
		}, nil
	case SyncFails:
		s.disks(victims, (*Disk).FailNext)
		return func() error { return s.afterFailure(victims[0]) }, nil
	case FullDisk:
		if err := s.Small.Fill(); err != nil {
			return nil, err
		}
		return s.afterFullDisk, nil
	default:
		return s.links(f, victims), nil
	}
	return func() error { return s.back(victims, false) }, nil
}

// mark records whether members may be down.
func (s *Site) mark(members []*cluster.Member, down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range members {
		s.down[m] = down
	}
}

func each(all []*cluster.Member, do func(m *cluster.Member)) {
	for _, m := range all {
		do(m)
	}
}

func (s *Site) disks(victims []*cluster.Member, do func(d *Disk)) {
	for i, m := range s.Cluster.Members {
		for _, v := range victims {
			if v == m {
				do(s.Disks[i])
			}
		}
	}
}

// endLimit is the longest time until a member must end after its disk has failed.
const endLimit = 30 * time.Second

// afterFailure ends SyncFails. If an fsync of its WAL or data file has failed, the member must end by itself. After
// other files it may continue, or end when it needs the file, so it is killed.
func (s *Site) afterFailure(m *cluster.Member) error {
	var failed []string
	s.disks([]*cluster.Member{m}, func(d *Disk) {
		if d.Heal() {
			failed = d.failedFiles()
		}
	})
	mustEnd := slices.ContainsFunc(failed, vital)
	for end := time.Now().Add(endLimit); mustEnd && m.Running(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("member %s is still running after failed fsyncs of %q: %s", m.Name, failed, cluster.Tail(m.Log(), 20))
		}
	}
	if len(failed) > 0 {
		m.Kill()
	}
	return s.back([]*cluster.Member{m}, mustEnd)
}

// afterFullDisk ends FullDisk. A member that waits for space must continue by itself.
func (s *Site) afterFullDisk() error {
	if err := s.Small.Empty(); err != nil {
		return err
	}
	m := s.Small.member
	for end := time.Now().Add(cluster.StartLimit); m.WaitsForSpace() && m.Running(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("member %s still waits for space: %s", m.Name, cluster.Tail(m.Log(), 20))
		}
	}
	return s.back(nil, false)
}

// stutter stops and continues members in quick succession.
func (s *Site) stutter(victims []*cluster.Member) (undo func() error) {
	stop := make(chan struct{})
	var busy sync.WaitGroup
	busy.Go(func() {
		for {
			each(victims, (*cluster.Member).Pause)
			time.Sleep(stutterStop)
			each(victims, (*cluster.Member).Resume)
			select {
			case <-stop:
				return
			case <-time.After(stutterRun):
			}
		}
	})
	return func() error {
		close(stop)
		busy.Wait()
		return s.back(nil, false)
	}
}

// back resumes members, starts those that are down, and waits until they are ready. mayEnd permits
// that they have ended by themselves. It returns an error if any other member has ended.
func (s *Site) back(victims []*cluster.Member, mayEnd bool) error {
	s.restarts.Lock()
	defer s.restarts.Unlock()
	var started []*cluster.Member
	for _, m := range victims {
		m.Resume()
		if m.Running() {
			continue
		}
		if mayEnd {
			s.mu.Lock()
			s.ended++
			s.mu.Unlock()
		}
		m.Kill() // Start fails while the state of an earlier process is set
		if err := m.Start(); err != nil {
			return err
		}
		started = append(started, m)
	}
	for _, m := range started {
		if err := m.WaitReady(cluster.StartLimit); err != nil {
			return err
		}
	}
	s.mark(victims, false)
	for _, m := range s.Cluster.Members {
		if !s.mayBeDown(m) && !m.Running() {
			return fmt.Errorf("member %s ended by itself: %s", m.Name, cluster.Tail(m.Log(), 20))
		}
	}
	return nil
}

func (s *Site) mayBeDown(m *cluster.Member) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.down[m]
}

// links starts a fault of links, and returns the function that ends it.
func (s *Site) links(f Fault, victims []*cluster.Member) (undo func() error) {
	pairs := s.pairs(f, victims)
	rule := Rule{Cut: true}
	if f.Kind == SlowLinks {
		rule = Rule{Delay: f.By, Chunk: 4 << 10}
	}
	for _, l := range pairs {
		s.setLink(l.from, l.to, rule)
	}
	return func() error {
		for _, l := range pairs {
			if f.Break && s.Network != nil {
				s.Network.Break(l.from, l.to)
			}
			s.setLink(l.from, l.to, Rule{})
		}
		return s.back(nil, false)
	}
}

// pairs returns the directions of links that a fault affects.
func (s *Site) pairs(f Fault, victims []*cluster.Member) []link {
	var all []link
	if f.Kind == CutClient {
		for _, g := range f.Victims {
			for _, client := range s.Groups[g] {
				for _, m := range s.Cluster.Members {
					all = append(all, link{client, m.Name}, link{m.Name, client})
				}
			}
		}
		return all
	}
	v := victims[0].Name
	for _, m := range s.Cluster.Members {
		switch {
		case m.Name == v, f.Kind == CutLink && m != victims[1]:
		case f.Kind == Mute:
			all = append(all, link{v, m.Name})
		case f.Kind == Deaf:
			all = append(all, link{m.Name, v})
		default:
			all = append(all, link{v, m.Name}, link{m.Name, v})
		}
	}
	return all
}
