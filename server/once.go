package server

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/outcome"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
)

// BeginWrites returns the values for the ids of writes, see [coorddpb.WriteID].
func (k *Keys) BeginWrites() *coorddpb.BeginResponse {
	members := k.data.Members()
	if members.Level() < member.FailoverLevel {
		return new(coorddpb.BeginResponse)
	}
	return &coorddpb.BeginResponse{Origin: members.Origin(), Index: k.data.AppliedIndex()}
}

// levelPatience is how long a write with a key waits for the format level, which a new cluster raises right after its start.
const levelPatience = time.Second

// identify gives a write the id that its context has, if any. req has no header yet.
func (k *Keys) identify(ctx context.Context, req *requestpb.InternalRaftRequest) error {
	id, _ := outcome.FromContext(ctx)
	if id == (outcome.ID{}) {
		return nil
	}
	if k.data.Members().Level() < member.FailoverLevel {
		if err := k.reads.wait(ctx); err != nil { // this member may lag behind
			return err
		}
	}
	for end := time.Now().Add(levelPatience); id.Write == nil && k.data.Members().Level() < member.FailoverLevel && time.Now().Before(end); {
		if err := backoff.Sleep(ctx, levelPatience/50); err != nil {
			return ctx.Err()
		}
	}
	switch supported := k.data.Members().Level() >= member.FailoverLevel; {
	case id.Write != nil && !supported:
		return errs.ErrOutcomeDropped
	case id.Write != nil:
		req.Header = &requestpb.RequestHeader{Write: id.Write, Room: k.room}
		return nil
	case !supported:
		return errs.ErrIdempotencyKeyUnsupported
	}
	request, err := req.MarshalVT()
	req.Header = &requestpb.RequestHeader{Key: outcome.NewKey(id.Key, auth.FromContext(ctx).User, request), Room: k.room}
	return err
}

// identityBytes returns the number of bytes by which identify makes an entry larger at most.
func identityBytes(h *requestpb.RequestHeader) int {
	if h.GetWrite() == nil && h.GetKey() == nil {
		return 0
	}
	return (&requestpb.RequestHeader{Write: h.GetWrite(), Key: h.GetKey(), Room: h.GetRoom()}).SizeVT() + 1 // and a longer length
}

// endEpochs lets idempotency keys expire, until ctx ends. Each member measures how long it has seen the current epoch,
// so a new leader continues without a delay.
func (n *Node) endEpochs(ctx context.Context) error {
	epoch, since := n.data.Outcomes().Epoch, time.Now()
	for backoff.Sleep(ctx, outcome.Epoch/20) == nil {
		switch now := n.data.Outcomes(); {
		case now.Epoch != epoch:
			epoch, since = now.Epoch, time.Now()
		case now.Keys > 0 && time.Since(since) >= outcome.Epoch && n.Leader() == n.id:
			// After an error, the next round tries again.
			_, _ = n.propose(auth.AsMember(ctx), &requestpb.InternalRaftRequest{EpochEnd: &requestpb.EpochEndRequest{Epoch: epoch}})
		}
	}
	return nil
}
