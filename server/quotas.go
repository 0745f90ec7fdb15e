package server

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/tables/quota"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
	"github.com/coordd/coordd/pkg/schedule"
)

const (
	// countCheck is the interval at which the leader looks whether a count of quotas is due.
	countCheck = 100 * time.Millisecond
	// countPatience is how long a call waits for the count that it has made due. That is enough for small stores.
	countPatience = time.Second
	// countPause is the pause after a count that has failed.
	countPause = 5 * time.Second
)

// SetQuota creates the quota of a prefix, or changes its limits.
func (k *Keys) SetQuota(ctx context.Context, r *coorddpb.SetQuotaRequest) (*coorddpb.SetQuotaResponse, error) {
	if err := quota.Check(r); err != nil {
		return nil, err
	}
	resp, err := response[*coorddpb.SetQuotaResponse](k.changeQuota(ctx, &requestpb.InternalRaftRequest{QuotaSet: r}))
	if err == nil && resp.Quota.Counting {
		k.awaitCount(ctx)
		resp.Quota = cmp.Or(k.data.Quotas().Get(r.Prefix), resp.Quota)
	}
	return resp, err
}

// DeleteQuota removes the quota of a prefix.
func (k *Keys) DeleteQuota(ctx context.Context, r *coorddpb.DeleteQuotaRequest) (*coorddpb.DeleteQuotaResponse, error) {
	return response[*coorddpb.DeleteQuotaResponse](k.changeQuota(ctx, &requestpb.InternalRaftRequest{QuotaDelete: r}))
}

func (k *Keys) changeQuota(ctx context.Context, req *requestpb.InternalRaftRequest) (any, error) {
	if err := k.awaitLevel(ctx, member.LeaseLevel, levelPatience, errs.ErrQuotasUnsupported); err != nil {
		return nil, err
	}
	return k.proposer.propose(ctx, req, false)
}

// awaitCount waits a short time for the end of the counts that are due, but at most half of the time that ctx has left.
func (k *Keys) awaitCount(ctx context.Context) {
	patience := countPatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	for end := time.Now().Add(patience); k.data.Quotas().Due() && time.Now().Before(end); {
		if backoff.Sleep(ctx, countCheck/10) != nil {
			return
		}
	}
}

// ListQuotas returns the quotas whose keys the caller may read.
func (k *Keys) ListQuotas(ctx context.Context, serializable bool) ([]*coorddpb.Quota, error) {
	err := cmp.Or(k.withdrawal.Err(), k.data.Trusted())
	if err == nil && !serializable {
		err = k.reads.wait(ctx)
	}
	if err != nil {
		return nil, err
	}
	return k.ReadableQuotas(ctx), nil
}

// ReadableQuotas is like ListQuotas, but answers in any state of the member, from what it has.
func (k *Keys) ReadableQuotas(ctx context.Context) (list []*coorddpb.Quota) {
	all := k.data.Quotas().List()
	users, caller := k.data.Users(), auth.FromContext(ctx)
	for _, q := range all {
		if !users.Enabled || users.Read(caller, q.Prefix, kvpb.PrefixEnd(q.Prefix)) == nil {
			list = append(list, q.Quota)
		}
	}
	return list
}

// countQuotas counts the bytes of quotas while this member leads, until ctx ends.
func (n *Node) countQuotas(ctx context.Context) error {
	for backoff.Sleep(ctx, countCheck) == nil {
		if !n.data.Quotas().Due() || n.Leader() != n.id {
			continue
		}
		err := n.countQuotasOnce(ctx)
		passing := func(e error) bool { return errors.Is(err, e) }
		if err != nil && ctx.Err() == nil && !slices.ContainsFunc([]error{errs.ErrFutureRev, errs.ErrCompacted, errs.ErrStopped}, passing) {
			n.lg.Warn("failed to count the bytes of quotas; they include compacted history until the next attempt succeeds", zap.Error(err))
			_ = backoff.Sleep(ctx, countPause) // the loop ends with ctx
		}
	}
	return nil
}

func (n *Node) countQuotasOnce(ctx context.Context) error {
	begin := time.Now()
	requests, err := n.data.CountQuotas(ctx, &schedule.Pauses{Longest: 2 * time.Millisecond})
	for _, r := range requests {
		if err == nil {
			_, err = n.propose(auth.AsMember(ctx), &requestpb.InternalRaftRequest{QuotaCount: r})
		}
	}
	if err == nil {
		n.lg.Info("counted the bytes of quotas", zap.Duration("took", time.Since(begin)))
	}
	return err
}
