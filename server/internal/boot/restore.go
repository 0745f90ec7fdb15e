package boot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/archive"
	"github.com/coordd/coordd/internal/replay"
)

const (
	// The pause between two attempts to read the archive doubles from restorePause on, up to ten times their duration.
	restorePause = 2 * time.Second
	// progressPause is the time between two lines about a long restore.
	progressPause = 10 * time.Second
)

// newest returns the position of the newest state in the archive, or "" if the archive is empty.
func (c Config) newest(ctx context.Context) (string, error) {
	catalog, err := c.Restore.Load(ctx)
	if err != nil {
		return "", err
	}
	plan, err := catalog.Choose(ctx, archive.Target{})
	switch {
	case errors.Is(err, archive.ErrEmpty):
		c.Logger.Info("the archive is empty, so the new cluster begins without data", zap.String("backup-url", c.Restore.Location))
		return "", nil
	case err != nil:
		return "", fmt.Errorf("%w; only `coordd backup restore` takes a position", err)
	case plan.Base.Recipients != 0 && c.Restore.Decrypt == nil:
		return "", fmt.Errorf("%s is encrypted: set --backup-identity-file", c.Restore.Location)
	}
	return plan.Period.End().String(), nil
}

// insist calls try until it succeeds or ctx ends. A member must not begin empty because it cannot read the archive.
func (c Config) insist(ctx context.Context, try func() error) error {
	var logged string
	for pause := restorePause / 2; ; {
		began := time.Now()
		err := try()
		pause = min(2*pause, max(restorePause, 10*time.Since(began)))
		if err == nil || ctx.Err() != nil {
			return err
		}
		if c.OnWait != nil {
			c.OnWait("it has no data, and cannot restore them from the archive: " + err.Error())
		}
		if err.Error() != logged {
			logged = err.Error()
			c.Logger.Error("this member has no data, and cannot restore them from the archive; will retry", zap.Error(err))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("stopped before this member was restored: %w", ctx.Err())
		}
	}
}

// restoreAlone lets the only founder of a cluster begin with the newest state in the archive.
func (c Config) restoreAlone(ctx context.Context, n *datadir.New) error {
	if len(n.Members) > 1 {
		return errors.New("--backup-restore needs --join and --expect, which prove that no member has data: " +
			"use them instead of --initial-cluster")
	}
	var seed string
	if err := c.insist(ctx, func() (err error) { seed, err = c.newest(ctx); return err }); err != nil {
		return err
	}
	if seed != "" { // members of the lost cluster must not take this one for theirs
		renewed, err := datadir.ParseFounder(c.Name, c.InitialCluster, c.ClusterToken+"/"+seed, c.PeerURLs)
		if err != nil {
			return err
		}
		*n = renewed
	}
	return c.restore(ctx, n, seed)
}

// restore lets a founder begin with a position in the archive, unless seed is "".
func (c Config) restore(ctx context.Context, n *datadir.New, seed string) error {
	if seed == "" {
		return nil
	}
	if c.Restore == nil {
		return errors.New("the members have agreed to found their cluster from the archive: set --backup-restore again")
	}
	position, err := archive.ParsePosition(seed)
	if err != nil {
		return err
	}
	n.Successor = true
	n.Fill = func(path string) error {
		c.Logger.Warn("no founder has data, so this member restores them from the archive",
			zap.String("backup-url", c.Restore.Location), zap.Stringer("position", position))
		var state replay.State
		if err := c.insist(ctx, func() (err error) { state, err = c.replay(ctx, position, path); return err }); err != nil {
			return err
		}
		if state.Voters > len(n.Members) {
			return errors.Join(fmt.Errorf("the cluster in the archive has %d voters, but only %d have shown that they have no data, so "+
				"--backup-restore could displace the others: delete this data directory, and start with --join and --expect for all members, "+
				"or use `coordd backup restore`", state.Voters, len(n.Members)), os.Remove(path))
		}
		c.Logger.Info("restored the data from the archive", zap.Int64("revision", state.Revision), zap.Time("last-write", state.Time))
		return nil
	}
	return nil
}

// replay writes the data file for a position to path.
func (c Config) replay(ctx context.Context, position archive.Position, path string) (replay.State, error) {
	catalog, err := c.Restore.Load(ctx)
	if err != nil {
		return replay.State{}, err
	}
	plan, err := catalog.Choose(ctx, archive.Target{Position: position})
	if err != nil {
		return replay.State{}, err
	}
	logged := time.Now()
	progress := func(s replay.Stage, done, size int64) {
		text := fmt.Sprintf("%s, %d %%", s, 100*done/max(size, 1))
		if c.OnWait != nil {
			c.OnWait("it restores its data from the archive: " + text)
		}
		if time.Since(logged) >= progressPause {
			logged = time.Now()
			c.Logger.Info("restoring from the archive: " + text)
		}
	}
	return replay.Build(ctx, c.Restore, plan, path, replay.Options{Progress: progress, Skipped: func(err error) {
		c.Logger.Warn("cannot use a snapshot of the archive; trying the one before it", zap.Error(err))
	}})
}
