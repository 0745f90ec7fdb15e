package server

import (
	"context"
	"slices"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/ask"
	"github.com/coordd/coordd/server/internal/stall"
)

// watchDisks returns a configuration whose writes the returned guard sees.
//
// Raft stands still during a write of the WAL, so the others have a new leader after two election timeouts. A commit
// to the data file may be large, and at first nobody waits for it.
func (c Config) watchDisks() (Config, *stall.Guard) {
	limit := or(c.tuning.stall, max(2*time.Second, 2*c.electionTimeout()))
	log := &stall.Disk{Name: "the disk with the WAL " + c.dir().WALDir(), Limit: limit}
	data := &stall.Disk{Name: "the disk with the data file " + c.dir().Data(), Limit: 2 * limit}
	commit := c.CommitBy
	c.FS = log.FS(c.FS)
	c.CommitBy = func(write func() error) error { return data.Do(func() error { return commit(write) }) }
	return c, &stall.Guard{Disks: []*stall.Disk{log, data}, Interval: c.Tick, Logger: c.Logger}
}

// relieve implements Relieve of [stall.Guard]. If only its data disk hangs, this member may still lead. Then it
// transfers the leadership first.
func (n *Node) relieve(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.requestTimeout()) // outlasts an election among the others
	defer cancel()
	other := n.servingVoter(ctx)
	return other != nil && (other.Leader != n.id || n.MoveLeader(ctx, other.MemberId) == nil)
}

// servingVoter returns the answer of the first other voter that completes a linearizable read, or nil. One whose own
// disk hangs does not, see replicatedLog.
func (n *Node) servingVoter(ctx context.Context) *peerpb.InfoResponse {
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	others := slices.DeleteFunc(slices.Clone(n.data.Members().ConfState().GetVoters()), func(id uint64) bool { return id == n.id })
	for _, a := range ask.All(ctx, n.cfg.requestTimeout(), others, func(ctx context.Context, id uint64) (*peerpb.InfoResponse, error) {
		card, err := n.transport.Info(ctx, id, &peerpb.InfoRequest{Confirmed: true})
		if err == nil {
			enough()
		}
		return card, err
	}) {
		if a.Err == nil {
			return a.Value
		}
	}
	return nil
}
