package membership

import (
	"context"
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/member"
)

// FinishRebuild records that the cluster waits for no more voters, and returns all members. It adds and removes the
// learner [restored.EndID], which every format level can store. If it is interrupted, call it again.
func (c *Changes) FinishRebuild(ctx context.Context) ([]*rpcpb.Member, error) {
	standIn := member.Member{ID: restored.EndID, PeerURLs: []string{"unix://rebuild-finished:0"}, IsLearner: true}
	_, err := c.apply(ctx, change{
		id:    standIn.ID,
		check: func([]*member.Member) error { return nil },
		build: func(r member.Request) *raftpb.ConfChange { return member.NewAdd(r, standIn, 0) },
	})
	if err == nil || errors.Is(err, errs.ErrMemberExist) {
		_, err = c.Remove(ctx, restored.EndID)
	}
	if err != nil && !errors.Is(err, errs.ErrMemberNotFound) { // which means that it was removed before
		return nil, err
	}
	return c.List(ctx, false)
}
