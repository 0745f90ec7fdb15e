package server

// This file lets a restored cluster begin above the revisions and the terms of all earlier ones.

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/forming/restored"
	"github.com/coordd/coordd/internal/forming/sessions"
)

// firstTerm implements raftnode.Config.FirstTerm. A cluster that begins with data has been restored.
func (n *Node) firstTerm() uint64 {
	if !n.data.Members().Successor() && n.data.Revision() <= 1 {
		return 0
	}
	return restored.FirstTerm(time.Now())
}

// publishingLog is the log through which a member publishes itself, and the first version of its cluster.
type publishingLog struct{ replicatedLog }

// Propose completes the first version with the revision at which a restored cluster continues. Package membership does
// not know whether the restore has raised the revision already.
func (l publishingLog) Propose(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	if first := r.GetClusterVersionSet(); first.GetRevision() != 0 {
		first.Revision = sessions.FirstRevision(l.data.File(), l.data.Members().Level(), l.data.Revision(), time.Now())
	}
	return l.replicatedLog.Propose(ctx, r)
}
