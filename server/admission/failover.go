package admission

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
)

// turnsPerTick is the number of members that may campaign within one tick of a quick election.
const turnsPerTick = 10

// Failover times the turns of quick elections, which replace a leader as soon as it is gone or silent.
// Packages peer and leader notice that, and package raftnode holds the election.
type Failover struct {
	controller *Controller
	changed    func() <-chan struct{}
	count      func()
	gone       chan loss
}

// NewFailover returns the Failover of a member. changed returns a channel that is closed at the next change of the
// leader or the term. count is called for each leader that was replaced.
func NewFailover(ac *Controller, changed func() <-chan struct{}, count func()) *Failover {
	return &Failover{
		controller: ac,
		changed:    changed,
		count:      count,
		gone:       make(chan loss, 1),
	}
}

// loss is a leader that seems to be gone.
type loss struct {
	leader uint64
	// sign describes for the log why the leader seems to be gone.
	sign string
}

// ReportGone is called by the peer layer, again and again, while the process of a member seems to be
// gone.
func (f *Failover) ReportGone(id uint64) {
	f.report(loss{id, "the leader has closed its connections and refuses new ones"})
}

// ReportSilent is called while a majority hears nothing from a member. It reports whether a quick
// election may replace it.
func (f *Failover) ReportSilent(id uint64) bool {
	return f.report(loss{id, "a majority hears nothing from the leader"})
}

// report passes a loss to Run. Below the format level, a leader may have a release whose leases need
// the election timeout.
func (f *Failover) report(l loss) bool {
	ac := f.controller
	if ac.o.Leader() != l.leader || !ac.o.PreVote || ac.o.Data.Members().Level() < member.QuickFailoverLevel {
		return false
	}
	select {
	case f.gone <- l:
	default:
	}
	return true
}

// Run replaces each leader that is gone, until ctx ends.
func (f *Failover) Run(ctx context.Context) error {
	for {
		select {
		case l := <-f.gone:
			f.replaceLeader(ctx, l.leader, l.sign)
			select {
			case <-f.gone: // may be out of date, and a true report is repeated
			default:
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// replaceLeader returns when this member knows a leader again, or after an election timeout. The other
// voters take turns in the order of their ids. The first turn leaves them time to notice the loss.
func (f *Failover) replaceLeader(ctx context.Context, gone uint64, sign string) {
	ac := f.controller
	begin, changed, before := time.Now(), f.changed(), ac.parts.Raft.Status()
	if before.Leader != gone {
		return
	}
	ac.o.Logger.Info(sign, zap.Stringer("leader", member.ID(gone)))
	ac.parts.Raft.ReportGone(gone)
	voters := slices.DeleteFunc(slices.Clone(ac.o.Data.Members().ConfState().GetVoters()), func(id uint64) bool { return id == gone })
	gap := ac.o.Tick / turnsPerTick
	turn := time.NewTimer(gap * time.Duration(1+slices.Index(voters, ac.id)))
	defer turn.Stop()
	ctx, cancel := context.WithTimeout(ctx, ac.o.electionTimeout())
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case <-turn.C:
			if slices.Contains(voters, ac.id) {
				ac.parts.Raft.CampaignIfVacant()
				turn.Reset(gap * time.Duration(len(voters)))
			}
		case <-changed:
			changed = f.changed()
			now := ac.parts.Raft.Status()
			if now.Leader == 0 {
				continue
			}
			if now.Term > before.Term {
				f.count()
				ac.o.Logger.Info("a quick election has replaced the leader", zap.Stringer("old-leader", member.ID(gone)),
					zap.Stringer("leader", member.ID(now.Leader)), zap.Duration("took", time.Since(begin)))
			}
			return
		}
	}
}
