package membership

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
)

// RunLevels raises the format level while this member is the leader, and logs the level. It returns
// nil when ctx ends, or when the cluster has the level Accepted.
//
// All members, learners included, must accept the new level. So one member that has an older
// release, holds the level, or does not answer keeps the level where it is. A member may get an older
// release after its answer. It then stops at the entry that raises the level, see package member.
func (v *Versions) RunLevels(ctx context.Context) error {
	select {
	case <-v.Ready():
	case <-ctx.Done():
		return nil
	}
	logged := ""
	retries := clock.Backoff{Min: v.Pause, Max: v.Interval}
	for attempt := 0; v.State().Level() < v.Accepted; attempt++ {
		err := v.raise(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			v.Logger.Info("the format level cannot be raised yet", zap.Uint32("format-level", uint32(v.State().Level())), zap.String("reason", logged))
		}
		if retries.Wait(ctx, attempt) != nil {
			return nil
		}
	}
	level := v.State().Level()
	fields := []zap.Field{zap.Uint32("format-level", uint32(level)), zap.Uint32("max-format-level", uint32(v.Accepted))}
	switch {
	case level > v.Accepted:
		v.Logger.Warn("the format level is already above --max-format-level, and is never lowered; older releases cannot run in this cluster", fields...)
	case level < member.MaxLevel:
		v.Logger.Info("this member holds the format level; remove --max-format-level to finish the upgrade", fields...)
	default:
		v.Logger.Info("the cluster has the newest format level of this release", fields...)
	}
	return nil
}

// raise raises the level to the highest one that all members accept, if this member is the leader.
// The error is the reason why it cannot.
func (v *Versions) raise(ctx context.Context) error {
	if !v.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, v.Timeout)
	defer cancel()
	changes := v.State().Changes()
	next, err := v.common(ctx, v.State().Level())
	if err != nil {
		return err
	}
	if err := v.Log.LinearizableWait(ctx); err != nil { // a new leader may not have applied all changes
		return err
	}
	if v.State().Changes() != changes {
		return member.ErrOutdated
	}
	r := member.Raise{Level: next, Origin: NewOrigin(), Version: v.State().Version()}
	_, err = v.Log.Propose(ctx, &requestpb.InternalRaftRequest{ClusterVersionSet: &memberpb.ClusterVersionSetRequest{Ver: r.String()}})
	return err
}

// common asks the other members, and returns the highest level that all members accept. The error
// names each member that accepts none above the current one.
func (v *Versions) common(ctx context.Context, current member.Level) (member.Level, error) {
	level := v.Accepted
	var reasons []error
	for _, a := range v.askOthers(ctx) {
		switch m := a.To; {
		case a.Err != nil || a.Value.MemberId != uint64(m.ID):
			reasons = append(reasons, fmt.Errorf("member %q (%v) does not answer", m.Name, m.ID))
		case member.Level(a.Value.Level) <= current:
			reasons = append(reasons, fmt.Errorf("member %q (%v) has an older release, or holds the level with --max-format-level", m.Name, m.ID))
		default:
			level = min(level, member.Level(a.Value.Level))
		}
	}
	return level, errors.Join(reasons...)
}
