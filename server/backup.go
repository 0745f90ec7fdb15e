package server

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/schedule"
	"github.com/coordd/coordd/server/backup"
)

// backUp saves snapshots of this member, if that is configured, until ctx ends.
func (n *Node) backUp(ctx context.Context) error {
	select { // otherwise the first snapshot of a new member would be empty
	case <-n.members.Ready():
	case <-ctx.Done():
		return nil
	}
	onDataDisk := false
	return backup.Run(ctx, backup.Options{
		OnDisk:  func(shared bool) { onDataDisk = shared },
		OnState: func(err error) { n.reporting.lastBackup.Store(&backupAttempt{err, onDataDisk}) },
		Policy:  n.cfg.Backup, Member: n.cfg.Name, Cluster: member.ID(n.clusterID), Metrics: n.metrics.backup, Logger: n.lg,
		Data: backup.Data{
			Ledger: filepath.Join(n.cfg.dir().Member(), "backups.json"), Dir: n.cfg.dir().Snap(),
			Origin: n.Origin(), Index: n.data.AppliedIndex(), Revision: n.Revision(),
		},
		CatchUp: func(ctx context.Context) (uint64, error) {
			err := n.reads.wait(ctx)
			return n.data.AppliedIndex(), err
		},
		Snapshot: func(ctx context.Context) (*backend.Snapshot, int64, error) {
			revision := n.Revision()
			image, err := n.VerifiedSnapshot(ctx)
			return image, revision, err
		},
	})
}

// backupAttempt is the outcome of saving a backup.
type backupAttempt struct {
	err        error
	onDataDisk bool
}

// backups describes the backups of this member.
func (n *Node) backups() *coorddpb.Backups {
	b := new(coorddpb.Backups)
	if n.cfg.Backup.Dir == "" {
		return b
	}
	b.IntervalMs, b.SavedUnixMs = n.cfg.Backup.Interval.Milliseconds(), 1000*int64(valueOf(n.metrics.backup.Last).GetGauge().GetValue())
	if last := n.reporting.lastBackup.Load(); last != nil {
		if b.OnDataDisk = last.onDataDisk; last.err != nil {
			b.Error = last.err.Error()
		}
	}
	return b
}

// VerifiedSnapshot is like Snapshot, but first compares the data with their checksum. If they are damaged and no
// other member replaces them, the error wraps [backend.ErrChanged].
func (n *Node) VerifiedSnapshot(ctx context.Context) (*backend.Snapshot, error) {
	image, file, err := n.applier.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if err = image.Verify(ctx, new(schedule.Pauses)); err == nil {
		return image, nil
	}
	if errors.Is(err, backend.ErrChanged) {
		_ = n.scrubber.Verify(ctx, file, image, nil) // reports the damage, and logs its errors
		err = cmp.Or(n.data.Trusted(), err)
	}
	_ = image.Close() // only read
	return nil, err
}

// Origin returns the origin of this member's data, or 0 if they have none. See [member.Set.Origin].
func (n *Node) Origin() uint64 { return n.data.Members().Origin() }
