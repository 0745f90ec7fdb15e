package server

import (
	"context"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server/retention"
)

// compactHistory compacts the history as configured, until ctx ends.
func (n *Node) compactHistory(ctx context.Context) error {
	return retention.Run(ctx, n.cfg.AutoCompaction, retentionMember{n}, n.lg)
}

// retentionMember implements [retention.Member].
type retentionMember struct{ n *Node }

func (m retentionMember) IsLeader() bool { return m.n.Leader() == m.n.id }

func (m retentionMember) Revisions() (current, compacted int64) {
	compacted = m.n.data.CompactedRevision()
	return m.n.data.Revision(), compacted
}

func (m retentionMember) Compact(ctx context.Context, revision int64) error {
	_, err := m.n.Compact(auth.AsMember(ctx), &rpcpb.CompactionRequest{Revision: revision})
	return err
}
