package health

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/clock"
)

// Options are what a Monitor needs of its member. All are required, except Probe and OnLeader.
type Options struct {
	State     func() State
	Leader    func() uint64   // returns the leader, or 0 while the member is withdrawn
	Published <-chan struct{} // closed when the member has caught up after its start
	// Tick is the time between two checks of the state.
	Tick  time.Duration
	Probe *ContactProbe

	Wake     func()               // lets waiting requests read the state, see [Withdrawal.Wake]
	Suspend  func(suspended bool) // stops or resumes the events of watches
	OnLeader func(leader uint64)  // must not block
	Logger   *zap.Logger
}

// Monitor passes changes of the state to those that wait: watches, requests, and the program. Any
// goroutine may call its methods.
type Monitor struct {
	o       Options
	ready   chan struct{} // closed when the member serves for the first time
	changes *Changes

	mu        sync.Mutex // guards the fields below, and orders the calls of OnLeader
	served    bool       // ready is closed
	serving   bool
	suspended bool
	withdrawn bool
	cutOff    string
}

// NewMonitor returns a Monitor that has announced nothing yet.
func NewMonitor(o Options) *Monitor {
	return &Monitor{
		o:       o,
		ready:   make(chan struct{}),
		changes: &Changes{State: o.State},
	}
}

// Follow is [Changes.Follow]. The monitor sees a change within a tick.
func (m *Monitor) Follow() (State, <-chan struct{}) { return m.changes.Follow() }

// Contact is [ContactProbe.Contact]. The monitor must have a probe.
func (m *Monitor) Contact() Contact { return m.o.Probe.Contact() }

// Ready returns a channel that is closed when the member serves for the first time.
func (m *Monitor) Ready() <-chan struct{} { return m.ready }

// Run calls Announce at each tick, and when the member is published, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	var probe sync.WaitGroup
	defer probe.Wait()
	if m.o.Probe != nil {
		probe.Go(func() { m.o.Probe.Run(ctx) })
	}
	tick := clock.Ticks(ctx, m.o.Tick)
	for published := m.o.Published; ; m.Announce() {
		select {
		case <-tick():
		case <-published:
			published = nil
		case <-ctx.Done():
			return nil
		}
	}
}

// Announce passes on the current state. A part calls it after a change that must not wait for the
// next tick.
func (m *Monitor) Announce() {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, _ := m.Follow()
	withdrawn, serving := s.Withdrawn() != "", s.Absent() == ""
	if suspend := withdrawn || s.Diverged; suspend != m.suspended {
		m.suspended = suspend
		m.o.Suspend(suspend)
	}
	if withdrawn {
		m.o.Wake()
	}
	if withdrawn != m.withdrawn && m.o.OnLeader != nil {
		m.o.OnLeader(m.o.Leader())
	}
	switch {
	case serving == m.serving:
	case !serving:
		m.o.Logger.Warn("this member sends its clients to other members", zap.String("reason", s.Absent()))
	case m.served:
		m.o.Logger.Info("this member serves clients again")
	default:
		m.served = true
		close(m.ready)
	}
	switch why := s.CutOff(); {
	case why == m.cutOff:
	case why != "":
		level := zap.InfoLevel // the last member of a cluster that is being stopped is cut off, too
		if s.Contact == LeftOut {
			level = zap.WarnLevel
		}
		m.o.Logger.Log(level, "this member is cut off, and sends its clients to other members", zap.String("reason", why))
	case serving:
		m.o.Logger.Info("a leader answers this member again")
	}
	m.withdrawn = withdrawn
	m.serving = serving
	m.cutOff = s.CutOff()
}

// AnnounceLeader calls OnLeader, unless the member is withdrawn.
func (m *Monitor) AnnounceLeader(leader uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.o.OnLeader != nil && !m.withdrawn {
		m.o.OnLeader(leader)
	}
}
