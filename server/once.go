package server

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
)

// BeginWrites returns the values for the ids of writes, see [coorddpb.WriteID].
func (k *Keys) BeginWrites() *coorddpb.BeginResponse {
	members := k.data.Members()
	if members.Level() < member.WriteOutcomesLevel {
		return new(coorddpb.BeginResponse)
	}
	return &coorddpb.BeginResponse{Origin: members.Origin(), Index: k.data.AppliedIndex()}
}

// identify adds the id in ctx to a write, if there is one. req has no header yet.
func (k *Keys) identify(ctx context.Context, req *requestpb.InternalRaftRequest) error {
	switch id, _ := outcome.FromContext(ctx); {
	case id.Write != nil:
		req.Header = &requestpb.RequestHeader{Write: id.Write, Room: k.room}
		return k.awaitLevel(ctx, member.WriteOutcomesLevel, 0, errs.ErrOutcomeDropped)
	case id.Key != "":
		request, err := req.MarshalVT()
		if err != nil {
			return err
		}
		req.Header = &requestpb.RequestHeader{
			Key:  outcome.NewKey(id.Key, auth.FromContext(ctx).User, request),
			Room: k.room,
		}
		return k.awaitLevel(ctx, member.WriteOutcomesLevel, levelTimeout, errs.ErrIdempotencyKeyUnsupported)
	}
	return nil
}

// levelTimeout is how long a request waits for the format level that it needs. A new cluster raises
// the level right after its start.
const levelTimeout = time.Second

// awaitLevel returns refusal unless the cluster has a format level, or gets it within the timeout.
func (k *Keys) awaitLevel(ctx context.Context, level member.Level, timeout time.Duration, refusal error) error {
	reached := func() bool { return k.data.Members().Level() >= level }
	if reached() {
		return nil
	}
	if err := k.reads.Wait(ctx); err != nil { // this member may lag behind
		return err
	}
	for end := time.Now().Add(timeout); !reached(); {
		if !time.Now().Before(end) {
			return refusal
		}
		if clock.Sleep(ctx, timeout/50) != nil {
			return ctx.Err()
		}
	}
	return nil
}

// endEpochs lets idempotency keys expire, until ctx ends. Each member measures how long it has seen the current epoch,
// so a new leader continues without a delay.
func (n *Node) endEpochs(ctx context.Context) error {
	epoch, since := n.data.Outcomes().Epoch, time.Now()
	busy := func() bool { return n.data.Outcomes().Keys > 0 }
	for next := clock.Ticker(ctx, outcome.Epoch/20, n.data.Changed, busy); next(); {
		switch now := n.data.Outcomes(); {
		case now.Epoch != epoch:
			epoch, since = now.Epoch, time.Now()
		case now.Keys > 0 && time.Since(since) >= outcome.Epoch && n.Leader() == n.id:
			// After an error, the next round tries again.
			_, _ = n.propose(auth.AsMember(ctx), &requestpb.InternalRaftRequest{
				EpochEnd: &requestpb.EpochEndRequest{Epoch: epoch},
			})
		}
	}
	return nil
}
