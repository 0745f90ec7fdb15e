package group

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/client/concurrency"
)

// maxBatch is the number of claims in one transaction, unless the cluster permits fewer.
const maxBatch = 100

// steps brings the keys and the functions of one session in line with the view. Only one goroutine
// uses it.
type steps struct {
	*instance
	lease client.LeaseID
	cache *cache.Cache
	runs  *runs

	batch    int
	outvoted bool // another count applies, and that was reported
}

// loop takes steps until ctx ends, or until an error that needs at least a new session.
func (s *steps) loop(ctx context.Context, changed signal) error {
	for failures := 0; ctx.Err() == nil; {
		switch wrote, err := s.step(ctx); {
		case ctx.Err() != nil:
		case errors.Is(err, errs.ErrLeaseNotFound):
			return fmt.Errorf("%w: %w", concurrency.ErrSessionExpired, err)
		case errors.Is(err, errs.ErrTooManyOps) && s.batch > 1:
			s.batch /= 2
		case mayPass(err):
			s.report(fmt.Errorf("trying again: %w", err))
			_ = retries.Wait(ctx, failures) // the loop checks ctx
			failures++
		case err != nil:
			return err
		case wrote:
			failures = 0
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return context.Cause(ctx)
}

// step sends at most one transaction, and waits until the view includes its effect.
func (s *steps) step(ctx context.Context) (wrote bool, _ error) {
	now, err := s.cache.Present(ctx, string(s.keys), client.WithPrefix())
	if err != nil {
		return false, err
	}
	conditions, ops := s.next(s.keys.view(now.Pairs))
	if len(ops) == 0 {
		return false, nil
	}
	r, err := s.c.Txn(ctx).If(conditions...).Then(ops[:min(len(ops), s.batch)]...).Commit()
	if err != nil {
		return false, err
	}
	return true, s.cache.WaitForRevision(ctx, r.Header.Revision)
}

// next starts and stops functions, and returns the most urgent write. Deletions come first and
// alone, because a full store refuses a transaction with a put.
func (s *steps) next(v view) (conditions []client.Cmp, ops []client.Op) {
	self := owner{int64(s.lease), s.count}
	key, stored, leaving := s.keys.entry(self.lease), v.entryOf(self.lease), s.runs.ctx.Err() != nil
	share, take := v.plan(self)
	if stored == s.entry {
		s.checkCount(v)
	} else {
		share = len(v.claims[self]) // a damaged entry is no reason to stop
	}
	idle := s.runs.adjust(v.claims[self], share)
	switch {
	case leaving && stored != "":
		ops = append(ops, client.OpDelete(key))
	case leaving || len(idle) > 0:
		for shard, token := range idle {
			ops = append(ops, s.keys.release(s.count, shard, token))
		}
	case stored != s.entry:
		ops = append(ops, client.OpPut(key, s.entry, client.WithLease(s.lease)))
	default:
		conditions = s.keys.only(s.count)
		for _, shard := range take {
			ops = append(ops, s.keys.take(s.count, shard, s.lease))
		}
	}
	return conditions, ops
}

// checkCount reports when another count than that of this instance begins to apply.
func (s *steps) checkCount(v view) {
	count, _ := v.count()
	outvoted := s.count > 0 && count != s.count
	if outvoted && !s.outvoted {
		s.report(fmt.Errorf("the group has %d shards, so this instance runs none until most instances have %d", count, s.count))
	}
	s.outvoted = outvoted
}
