package health

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

const tick = 100 * time.Millisecond

// healthMember is a running Monitor whose state a test sets.
type healthMember struct {
	*Monitor
	state     atomic.Pointer[State]
	published chan struct{}

	mu    sync.Mutex
	calls []string
}

func runMember(t *testing.T, s State) *healthMember {
	m := &healthMember{published: make(chan struct{})}
	m.state.Store(&s)
	note := func(a ...any) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.calls = append(m.calls, fmt.Sprint(a...))
	}
	m.Monitor = NewMonitor(Options{
		State: func() State { return *m.state.Load() }, Leader: func() uint64 { return 7 }, Published: m.published, Tick: tick,
		Wake: func() { note("wake") }, Suspend: func(on bool) { note("suspend ", on) }, OnLeader: func(id uint64) { note("leader ", id) },
		Logger: zap.NewNop(),
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(ctx) })
	t.Cleanup(func() { cancel(); running.Wait() })
	synctest.Wait()
	return m
}

// after sets the state, and returns the calls of the monitor until the next tick is over.
func (m *healthMember) after(s State) []string {
	m.state.Store(&s)
	time.Sleep(tick)
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	calls := m.calls
	m.calls = nil
	return calls
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := runMember(t, State{})
		_, first := m.Follow()
		if m.after(State{}); closed(first) {
			t.Error("a follower wakes without a change")
		}
		if m.after(State{NoLeader: true}); !closed(first) {
			t.Error("a follower misses a change")
		}

		// This state begins and ends between two ticks, so only the follower sees it.
		m.state.Store(&State{Learner: true})
		s, second := m.Follow()
		if !s.Learner || closed(second) {
			t.Errorf("got %+v, closed: %t", s, closed(second))
		}
		if m.after(State{NoLeader: true}); !closed(second) {
			t.Error("a follower misses the end of a short state")
		}
	})
}

func TestReadyWithoutTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		starting := State{Starting: "it is starting"}
		m := runMember(t, starting)
		if m.after(starting); closed(m.Ready()) {
			t.Error("ready while it starts")
		}
		_, changed := m.Follow()
		m.state.Store(&State{})
		close(m.published)
		if synctest.Wait(); !closed(m.Ready()) || !closed(changed) {
			t.Errorf("ready: %t, changed: %t", closed(m.Ready()), closed(changed))
		}
	})
}

func TestAnnouncements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := runMember(t, State{})
		for i, step := range []struct {
			state State
			want  []string // begins with the result of AnnounceLeader after the previous step
		}{
			{State{}, nil},
			{State{Disk: "hangs"}, []string{"leader 1"}},
			{State{Disk: "hangs", Relieved: true}, []string{"leader 1", "suspend true", "wake", "leader 7"}},
			{State{Aside: "aside"}, []string{"wake"}},
			{State{Diverged: true}, []string{"leader 7"}},
			{State{}, []string{"leader 1", "suspend false"}},
		} {
			if got := m.after(step.state); !slices.Equal(got, step.want) {
				t.Errorf("step %d: got %q, want %q", i, got, step.want)
			}
			m.AnnounceLeader(1)
		}
	})
}
