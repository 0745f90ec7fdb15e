package replica

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
)

const (
	// saveTick is the interval between two checks whether the index must be saved.
	saveTick = time.Second
	// saveRest is the shortest time between two saves, in durations of the first one.
	saveRest = 3
	// saveRetry is the time between a failed save and the next one.
	saveRetry = time.Minute
)

// saveLoop completes the check of the data file after the start, and keeps its saved index current,
// until ctx ends. Damage of the data file ends Run. Other failures only make the next start slower.
func (l *Loop) saveLoop(ctx context.Context) {
	var rested time.Time // no save begins before it
	for {
		select {
		case <-time.After(saveTick):
		case <-ctx.Done():
			return
		}
		m := l.state.machine.Load()
		if m.Backend.CheckLeaves(m.Backend.Background(ctx)) != nil {
			continue // damage ends Run
		}
		begin := time.Now()
		resting := begin.Before(rested)
		err := l.saveIndex(ctx, m, resting)
		if !resting {
			rested = time.Now().Add(saveRest * time.Since(begin))
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, errs.ErrStopped) && m.Backend.Err() == nil && l.state.machine.Load() == m {
			l.o.Logger.Warn("failed to save the index, so the next start may take longer; will retry", zap.Error(err))
			rested = time.Now().Add(max(time.Until(rested), saveRetry))
		}
	}
}

// saveIndex saves the index of m if that is due, unless it is resting. In any case, it deletes the saved index of a
// small store, on a nearly full disk, and when it is outdated.
func (l *Loop) saveIndex(ctx context.Context, m *apply.Machine, resting bool) error {
	if _, used := m.Backend.Size(); used < l.o.SaveIndexBytes || !m.Backend.RoomForIndex() {
		return m.Backend.RemoveIndex()
	}
	m.Backend.LookForIndex()
	due, outdated := make(chan *mvcc.IndexImage, 1), false // the loop sets outdated before it uses due
	err := l.Do(ctx, func(now *apply.Machine) error {
		outdated = now == m && m.KV.IndexOutdated()
		// Releases before this level would include the mark in the hash of the data file.
		if now == m && !resting && m.Err() == nil && l.state.Trusted() == nil && m.Members.Level() >= member.FailoverLevel {
			due <- m.KV.IndexToSave(l.o.SaveIndexBytes)
		}
		close(due)
		return nil
	})
	if err != nil {
		return err
	}
	image := <-due
	if outdated {
		err = m.Backend.RemoveIndex()
	}
	if image == nil || err != nil {
		return err
	}
	begin := time.Now()
	if err := image.Write(ctx); err != nil {
		return err
	}
	err = l.Do(ctx, func(now *apply.Machine) error {
		if now != m {
			return errReplaced
		}
		image.Mark()
		return nil
	})
	if err == nil {
		err = l.flush(ctx, m)
	}
	if err == nil {
		err = m.Backend.InstallIndex()
	}
	if err == nil {
		l.o.Logger.Info("saved the index", zap.Duration("took", time.Since(begin)))
	}
	return err
}
