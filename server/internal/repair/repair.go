// Package repair replaces the data of a member if they differ from those of the majority, see package integrity.
//
// Raft sends no snapshot to such a member, because its log is right. So its [Repairer] asks the [Source] of the leader
// for the data file.
package repair

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/server/internal/replica"
)

// Repairer replaces the data of this member while the alarm CORRUPT names it.
type Repairer struct {
	Data     *replica.State
	Loop     *replica.Loop
	Leader   func() uint64
	Fetch    func(ctx context.Context, from uint64, r *peerpb.DataRequest, store replica.Store) error
	Resign   func() // transfers the leadership to another voter
	Propose  func(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error)
	Interval time.Duration // between two looks at the alarms, and between two tries; 0 = 1 s
	Logger   *zap.Logger
}

// Run repairs this member whenever that is necessary, until ctx ends.
func (r *Repairer) Run(ctx context.Context) error {
	tick := time.NewTicker(cmp.Or(r.Interval, time.Second))
	defer tick.Stop()
	failure := "" // the last one that was logged
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		alarm, diverged := r.Data.Alarms().Diverged(r.Data.ID())
		if !diverged {
			failure = ""
			continue
		}
		switch leader := r.Leader(); {
		case r.Data.ReplacedAt() > alarm.Until: // the new data include the alarm, which is later than Until
			_, _ = r.Propose(auth.AsMember(ctx), &requestpb.InternalRaftRequest{ // tried again after an error
				Divergence: &requestpb.DivergenceRequest{Member: r.Data.ID(), Until: alarm.Until, Repaired: true},
			})
		case leader == r.Data.ID():
			r.Resign()
		case leader != 0:
			begin := time.Now()
			err := r.replace(ctx, leader, alarm.Until)
			switch {
			case err == nil:
				r.Logger.Warn("replaced the data of this member by those of the leader, because they differed from those of the majority",
					zap.Stringer("leader", member.ID(leader)), zap.Uint64("entries-after", alarm.Since), zap.Uint64("entries-up-to", alarm.Until),
					zap.Duration("took", time.Since(begin)))
			case err.Error() != failure && ctx.Err() == nil:
				failure = err.Error()
				r.Logger.Warn("the data of this member differ from those of the majority, and cannot be replaced yet; will retry", zap.Error(err))
			}
		}
	}
}

// replace replaces the data file by that of the leader. A majority must have agreed with the leader in a window that
// ends at the index agreed or later. One window proves only its own changes. So the majority must also have had the
// same rows at that index or later.
func (r *Repairer) replace(ctx context.Context, leader, agreed uint64) error {
	me := r.Data.Members().Get(member.ID(r.Data.ID()))
	learner := me != nil && me.IsLearner
	return r.Loop.Replace(ctx, func(applied uint64, store replica.Store) error {
		return r.Fetch(ctx, leader, &peerpb.DataRequest{Applied: applied, Agreed: agreed, Learner: learner}, store)
	})
}
