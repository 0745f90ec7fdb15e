package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/server/internal/health"
)

// Health returns the state of this member, from which its services derive their health checks and the calls that
// they admit. It does not wait. [Node.Status] has the same for people.
func (n *Node) Health() health.State {
	s := n.presence()
	s.NoLeader = n.Leader() == 0
	s.Diverged, s.Corrupt = n.data.Trusted() != nil, n.data.Alarms().Active(rpcpb.AlarmType_CORRUPT)
	if err := n.scrubber.Unrepaired(); err != nil {
		s.Damage = err.Error()
	}
	select {
	case <-n.members.Ready():
	default:
		s.Starting = or(n.Waiting(), "it is starting")
	}
	if me := n.members.Get(n.id); me != nil && me.IsLearner {
		s.Learner, s.Promoting = true, me.AutoPromote
	}
	return s
}

// presence returns the part of the state that decides whether this member is withdrawn.
func (n *Node) presence() health.State {
	s := health.State{Aside: n.asideReason(), Split: n.splitReason()}
	if standing := n.cfg.tuning.standing; standing != nil {
		s.Aside, s.Split = standing()
	}
	s.Disk, s.Relieved = n.disks.Hanging()
	return s
}

// withdrawal lets the parts of a member refuse requests while it is withdrawn, see [health.State.Withdrawn].
type withdrawal struct {
	state func() health.State
	next  atomic.Pointer[chan struct{}]
}

func newWithdrawal(state func() health.State) *withdrawal {
	w := &withdrawal{state: state}
	w.wake()
	return w
}

// err returns the refusal, or nil if the member is not withdrawn.
func (w *withdrawal) err() error {
	if why := w.state().Withdrawn(); why != "" {
		return errs.Refusal(why)
	}
	return nil
}

// wakeup returns a channel that is closed when a waiting request should call err. That happens at each tick of
// a withdrawal, so no request can miss it.
func (w *withdrawal) wakeup() <-chan struct{} { return *w.next.Load() }

func (w *withdrawal) wake() {
	next := make(chan struct{})
	if old := w.next.Swap(&next); old != nil {
		close(*old)
	}
}

// announced is what a member has last told others about its state.
type announced struct {
	ready chan struct{} // closed when it serves for the first time

	mu        sync.Mutex // guards the fields below, and orders the calls of Config.OnLeader
	served    bool       // ready is closed
	serving   bool
	suspended bool // the watch hub
	withdrawn bool
}

// followHealth calls announce at each tick, and when this member is published, until ctx ends.
func (n *Node) followHealth(ctx context.Context) error {
	tick := time.NewTicker(n.cfg.Tick)
	defer tick.Stop()
	published := n.members.Ready()
	for {
		select {
		case <-tick.C:
		case <-published:
			published = nil
		case <-ctx.Done():
			return nil
		}
		n.announce()
	}
}

// announce tells the current state to those that wait: watches, requests, and the program. New requests read the
// state themselves. A part calls it after a change that must not wait for the next tick.
func (n *Node) announce() {
	a := &n.announced
	a.mu.Lock()
	defer a.mu.Unlock()
	s := n.Health()
	withdrawn, serving := s.Withdrawn() != "", s.Absent() == ""
	if suspend := withdrawn || s.Diverged; suspend != a.suspended {
		a.suspended = suspend
		n.hub.Suspend(suspend)
	}
	if withdrawn {
		n.withdrawal.wake()
	}
	if withdrawn != a.withdrawn && n.cfg.OnLeader != nil {
		n.cfg.OnLeader(n.Leader())
	}
	switch {
	case serving == a.serving:
	case !serving:
		n.lg.Warn("this member sends its clients to other members", zap.String("reason", s.Absent()))
	case a.served:
		n.lg.Info("this member serves clients again")
	default:
		a.served = true
		close(a.ready)
	}
	a.withdrawn, a.serving = withdrawn, serving
}

// announceLeader calls Config.OnLeader.
func (n *Node) announceLeader(leader uint64) {
	a := &n.announced
	a.mu.Lock()
	defer a.mu.Unlock()
	if n.cfg.OnLeader != nil && !a.withdrawn {
		n.cfg.OnLeader(leader)
	}
}

// registerHealth registers the metrics of the state. Alarms have their own.
func (n *Node) registerHealth(r *registry) {
	r.gaugeFunc("coordd_disk_hangs", "1 while a write to a disk of this member does not finish.",
		func() float64 { return bit(n.Health().Disk != "") })
	r.gaugeFunc("coordd_stands_aside", "1 while this member serves nobody because it may not belong to the real cluster.",
		func() float64 { return bit(n.Health().Aside != "") })
}
