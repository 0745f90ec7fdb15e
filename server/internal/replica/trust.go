package replica

import (
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
)

// Damage is a fault that this member has found in its own data.
type Damage struct {
	File    File
	Err     error
	Stopped bool // the machine has stopped, so this member cannot serve these data again
}

// Trusted returns nil, or errs.ErrDiverged if the data of this member are known to be wrong. See package
// integrity.
func (s *State) Trusted() error {
	if s.Suspected() != nil { // checked first, because the alarm takes its place
		return errs.ErrDiverged
	}
	if _, diverged := s.Alarms().Diverged(s.self); diverged {
		return errs.ErrDiverged
	}
	return nil
}

// Suspect ends the trust in the data until Settle, if a majority seems to remain without this member. Otherwise nobody
// has better data.
func (s *State) Suspect(d *Damage) {
	if known := s.Suspected(); s.dispensable() && (known == nil || !known.Stopped) {
		s.suspect.CompareAndSwap(known, d)
	}
}

// Settle ends a suspicion, since the cluster has decided. The alarm takes its place, if there is one.
func (s *State) Settle(d *Damage) {
	if !d.Stopped {
		s.suspect.CompareAndSwap(d, nil)
	}
}

// Suspected returns the damage in the current data about which the cluster has not decided yet, or nil.
func (s *State) Suspected() *Damage {
	d := s.suspect.Load()
	if d != nil && d.File != s.File() { // the data were replaced
		s.suspect.CompareAndSwap(d, nil)
		return nil
	}
	return d
}

// dispensable reports whether a majority with the right data seems to remain without this member.
func (s *State) dispensable() bool {
	m := s.machine.Load()
	return m.Alarms.HealthyWithout(s.self, m.Members.ConfState().GetVoters())
}

// endures reports whether this member can continue although a write needed a row that cannot be read. That is so if a
// majority seems to remain without this member. Then this member serves nobody until it is repaired, but stores entries
// and votes. If the others cannot repair it for long, it ends.
func (l *Loop) endures(m *apply.Machine) bool {
	if m.Damage() == nil || l.releaser.bytes > l.o.MaxStoppedBytes || !l.state.dispensable() {
		return false
	}
	if d := l.state.Suspected(); d == nil || !d.Stopped {
		l.state.suspect.Store(&Damage{File: m.Backend, Err: m.Damage(), Stopped: true})
		l.o.Logger.Error("cannot read a row that a write needs; this member needs the data of the leader", zap.Error(m.Damage()))
	}
	return true
}

// publishTrust notifies the observer if the data of this member are known to be wrong from now on, or if
// that has ended.
func (l *Loop) publishTrust() {
	if distrust := l.state.Trusted() != nil; distrust != l.distrust {
		l.distrust = distrust
		l.o.Observer.TrustChanged()
	}
}
