package server

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server/space"
)

// compactHistory compacts the history as configured, until ctx ends. It begins when the member is ready, so that a
// program that runs only for a moment compacts, too.
func (n *Node) compactHistory(ctx context.Context) error {
	select {
	case <-n.Ready():
	case <-ctx.Done():
		return nil
	}
	return space.AutoCompact(ctx, n.cfg.AutoCompaction, retentionMember{n}, n.lg)
}

// retentionMember implements [space.CompactionMember].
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

func (m retentionMember) Aged(t, now time.Time) int64 { return m.n.data.Timeline().Aged(t, now) }

func (m retentionMember) TrustsClock(ctx context.Context, within time.Duration) bool {
	agreed, alone := m.n.clocksAgree(ctx, within)
	return agreed && (!alone || m.n.space.Short())
}

// clocksAgree reports whether the wall clocks of most voters are that close to this one, and whether there is only one
// voter, whose clock nobody confirms.
func (n *Node) clocksAgree(ctx context.Context, within time.Duration) (agreed, alone bool) {
	voters, agree := 0, 0
	for _, d := range n.Describe(ctx).Members {
		if d.Member.GetIsLearner() {
			continue
		}
		voters++
		if d.Report.GetUnixMs() != 0 && max(d.ClockOffsetMs, -d.ClockOffsetMs) <= within.Milliseconds() {
			agree++
		}
	}
	return agree > voters/2, voters == 1
}
