package server

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
)

// turnsPerTick is the number of members that may campaign within one tick of a quick election.
const turnsPerTick = 10

// failover is the state of quick elections, which replace a leader as soon as its process is gone.
// Package peer notices that, and package raftnode holds the election. This file times the turns.
type failover struct {
	gone  chan uint64 // holds the id of a leader that seems to be gone
	count prometheus.Counter
}

func newFailover(r *registry) failover {
	return failover{
		gone:  make(chan uint64, 1),
		count: r.counter("coordd_quick_elections_total", "Number of leaders that were replaced before the election timeout because their process was gone."),
	}
}

// reportGone is called by the peer layer, again and again, while the process of a member seems to be
// gone. Below the format level, a leader may have a release whose leases need the election timeout.
func (n *Node) reportGone(id uint64) {
	if n.Leader() != id || !n.cfg.PreVote || n.FormatLevel() < member.FailoverLevel {
		return
	}
	select {
	case n.failover.gone <- id:
	default:
	}
}

// quickElections replaces each leader that is gone, until ctx ends.
func (n *Node) quickElections(ctx context.Context) error {
	for {
		select {
		case id := <-n.failover.gone:
			n.replaceLeader(ctx, id)
		case <-ctx.Done():
			return nil
		}
	}
}

// replaceLeader returns when this member knows a leader again, or after an election timeout. The other
// voters take turns in the order of their ids. The first turn leaves them time to notice the loss.
func (n *Node) replaceLeader(ctx context.Context, gone uint64) {
	begin, changed, before := time.Now(), n.leadership.changed(), n.raft.Status()
	if before.Leader != gone {
		return
	}
	n.lg.Info("the leader has closed its connections and refuses new ones", zap.Stringer("leader", member.ID(gone)))
	n.raft.ReportGone(gone)
	voters := slices.DeleteFunc(slices.Clone(n.data.Members().ConfState().GetVoters()), func(id uint64) bool { return id == gone })
	gap := n.cfg.Tick / turnsPerTick
	turn := time.NewTimer(gap * time.Duration(1+slices.Index(voters, n.id)))
	defer turn.Stop()
	ctx, cancel := context.WithTimeout(ctx, n.cfg.electionTimeout())
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case <-turn.C:
			if slices.Contains(voters, n.id) {
				n.raft.CampaignIfVacant()
				turn.Reset(gap * time.Duration(len(voters)))
			}
		case <-changed:
			changed = n.leadership.changed()
			now := n.raft.Status()
			if now.Leader == 0 {
				continue
			}
			if now.Term > before.Term {
				n.failover.count.Inc()
				n.lg.Info("a quick election has replaced the leader", zap.Stringer("old-leader", member.ID(gone)),
					zap.Stringer("leader", member.ID(now.Leader)), zap.Duration("took", time.Since(begin)))
			}
			return
		}
	}
}
