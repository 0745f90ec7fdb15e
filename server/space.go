package server

import (
	"context"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server/internal/space"
)

// newQuota returns the part that enforces the quota.
func (n *Node) newQuota() *space.Quota {
	return &space.Quota{
		Data: n.data, Bytes: n.cfg.QuotaBytes, MaxRequestBytes: n.cfg.MaxRequestBytes, Alarm: n.Alarm,
		Reserve:    space.NewReserve(n.data, n.settleWrites),
		Defragment: func(ctx context.Context) error { return n.Defragment(ctx) },
		Leads:      leaderView{n}.IsSelf,
		Connected:  func(id uint64) bool { return !n.transport.ActiveSince(id).IsZero() },
		Interval:   n.cfg.tuning.quota, Logger: n.lg,
	}
}

// settleWrites waits until the requests that this member has proposed are in its data file.
func (n *Node) settleWrites(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout())
	defer cancel()
	// This entry changes nothing, and follows those requests in the Raft log.
	if _, err := n.Alarm(auth.AsMember(ctx), &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_GET}); err != nil {
		return err
	}
	return n.applier.Flush(ctx)
}

// defragmenter gives a Node its method Defragment.
type defragmenter struct{ defrag *space.Defragmenter }

func (n *Node) newDefragmenter() *defragmenter {
	return &defragmenter{space.NewDefragmenter(space.DefragOptions{
		File: func() space.File { return n.data.File() }, AtStart: n.cfg.StartDefrag, Ending: n.ending,
		Inflight: n.metrics.disk.defragInflight, Took: n.metrics.disk.defrag, Logger: n.lg,
	})}
}

// Defragment replaces the data file by one without free space. If ctx ends, the defragmentation
// continues without the caller.
func (d *defragmenter) Defragment(ctx context.Context) error { return d.defrag.Defragment(ctx) }
