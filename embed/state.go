package embed

import (
	"cmp"
	"time"
)

// State describes whether a member serves clients. See Config.OnState.
type State struct {
	Reason string // why the member serves no keys, or "" if it does
	Aside  bool   // the member stands aside, see ErrAside
}

// state returns the state of the member, which may not exist yet.
func (f *front) state() State {
	m := f.member.Load()
	if m == nil {
		return State{Reason: cmp.Or(f.whyNot(), "it is starting")}
	}
	h := m.Health()
	return State{Reason: h.Absent(), Aside: h.Aside != ""}
}

// report calls to with the state until the front ends.
func (f *front) report(to func(State)) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for started := f.started; ; {
		to(f.state())
		select {
		case <-tick.C:
		case <-started:
			started = nil
		case <-f.ending.Done():
			return
		}
	}
}
