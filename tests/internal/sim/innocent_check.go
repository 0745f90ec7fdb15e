package sim

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/doctor"
)

// check checks that each member of each running installation serves, and that no safeguard has anything to report.
func (u *innocent) check() bool {
	for _, x := range u.running {
		for _, h := range x.hosts {
			served := u.await(recovery, func() bool { _, ok := u.put(h.member); return ok || u.alarmed() })
			if !served && !u.failed() {
				u.violate("%s of %s does not serve: %s", h.name, x.role, h.state())
			}
		}
	}
	return !u.await(time.Second, u.alarmed) && !u.failed()
}

// alarmed records a violation if a member is quarantined or has the alarm SPLIT, and reports whether one does.
func (u *innocent) alarmed() bool {
	for _, x := range u.running {
		for _, h := range x.hosts {
			if n := h.running(); n != nil && n.Health().Aside+n.Health().Split != "" {
				u.violate("a safeguard has fired at %s of %s: %s", h.name, x.role, h.state())
				return true
			}
		}
	}
	return false
}

// state describes a member for a violation.
func (m *member) state() string {
	if n := m.running(); n != nil {
		return fmt.Sprintf("%+v", n.Health())
	}
	return "it does not run"
}

// restorable waits until the archive of an installation can be restored without a choice by the operator.
func (u *innocent) restorable(x *installation) bool {
	verdict := &doctor.Archive{}
	time.Sleep(2 * time.Second) // the archive gets the last changes
	if !u.await(recovery, func() bool {
		if n, life := x.hosts[0].serving(); n != nil {
			if s := doctor.Summarize(n.Describe(life)); s.Archive != nil {
				verdict = s.Archive
			}
		}
		time.Sleep(200 * time.Millisecond)
		return verdict.Restorable != nil
	}) && !u.failed() {
		u.violate("the archive of %s cannot be restored without a decision: %s", x.role, verdict.Verdict())
	}
	return !u.failed()
}
