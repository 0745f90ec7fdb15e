package server

import (
	"context"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/schedule"
	"github.com/coordd/coordd/server/backup"
)

// backUp saves snapshots of this member, if that is configured, until ctx ends.
func (n *Node) backUp(ctx context.Context) error {
	return backup.Run(ctx, backup.Options{
		Policy: n.cfg.Backup, Member: n.cfg.Name, Cluster: member.ID(n.clusterID), Metrics: n.metrics.backup, Logger: n.lg,
		Snapshot: func(ctx context.Context) (*backend.Snapshot, int64, error) {
			select { // otherwise the first snapshot of a new member would be empty
			case <-n.members.Ready():
			case <-ctx.Done():
				return nil, 0, ctx.Err()
			}
			revision := n.Revision()
			image, file, err := n.applier.Snapshot(ctx)
			if err == nil {
				if err = n.scrubber.Verify(ctx, file, image, new(schedule.Pauses)); err != nil {
					_ = image.Close() // only read
				}
			}
			return image, revision, err
		},
	})
}
