package membership

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/member"
)

// Levels raises the format level of the cluster when all members, learners included, accept the next
// one. So one member that has an older release, holds the level, or does not answer keeps the level
// where it is. A member may get an older release after its answer. It then stops at the entry that
// raises the level, see package member.
type Levels struct {
	*Membership
	Accepted  member.Level // the highest level that this member accepts
	Informant Informants
	IsLeader  func() bool
	Interval  time.Duration // longest time between two checks
}

// Run raises the level while this member is the leader, and logs the level. It returns nil when ctx
// ends, or when the cluster has the highest level that this member accepts.
func (l *Levels) Run(ctx context.Context) error {
	select {
	case <-l.Ready():
	case <-ctx.Done():
		return nil
	}
	logged := ""
	for wait := l.Pause; l.State().Level() < l.Accepted; wait = min(2*wait, l.Interval) {
		err := l.raise(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			l.Logger.Info("the format level cannot be raised yet", zap.Uint32("format-level", uint32(l.State().Level())), zap.String("reason", logged))
		}
		if pause(ctx, wait); ctx.Err() != nil {
			return nil
		}
	}
	level := l.State().Level()
	fields := []zap.Field{zap.Uint32("format-level", uint32(level)), zap.Uint32("max-format-level", uint32(l.Accepted))}
	switch {
	case level > l.Accepted:
		l.Logger.Warn("the format level is already above --max-format-level, and is never lowered; older releases cannot run in this cluster", fields...)
	case level < member.MaxLevel:
		l.Logger.Info("this member holds the format level; remove --max-format-level to finish the upgrade", fields...)
	default:
		l.Logger.Info("the cluster has the newest format level of this release", fields...)
	}
	return nil
}

// raise raises the level by one if this member is the leader. The error is the reason why it cannot.
func (l *Levels) raise(ctx context.Context) error {
	if !l.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	changes, next := l.State().Changes(), min(l.State().Level()+1, l.Accepted)
	if err := l.allAccept(ctx, next); err != nil {
		return err
	}
	if err := l.Log.LinearizableWait(ctx); err != nil { // a new leader may not have applied all changes
		return err
	}
	if l.State().Changes() != changes {
		return member.ErrOutdated
	}
	r := member.Raise{Level: next, Origin: NewOrigin(), Version: l.State().Version()}
	_, err := l.Log.Propose(ctx, &requestpb.InternalRaftRequest{ClusterVersionSet: &memberpb.ClusterVersionSetRequest{Ver: r.String()}})
	return err
}

// allAccept asks the other members, and returns an error that names each one that does not accept a level.
func (l *Levels) allAccept(ctx context.Context, level member.Level) error {
	members := l.State().Members()
	reasons := make([]error, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if uint64(m.ID) == l.ID {
			continue
		}
		asking.Go(func() {
			switch info, err := l.Informant.Info(ctx, uint64(m.ID), &peerpb.InfoRequest{}); {
			case err != nil || info.MemberId != uint64(m.ID):
				reasons[i] = fmt.Errorf("member %q (%v) does not answer", m.Name, m.ID)
			case member.Level(info.Level) < level:
				reasons[i] = fmt.Errorf("member %q (%v) has an older release, or holds the level with --max-format-level", m.Name, m.ID)
			}
		})
	}
	asking.Wait()
	return errors.Join(reasons...)
}
