package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/protocol/groupkeys"
)

// maxBatch is the number of claims in one transaction, unless the cluster permits fewer.
const maxBatch = 100

// waveTimeout is the time for which slow functions delay the next wave of stops.
const waveTimeout = 200 * time.Millisecond

// steps brings the keys and the functions of one session in line with the view. Only one goroutine
// uses it.
type steps struct {
	*instance
	lease int64
	ttl   time.Duration
	began time.Time
	view  *view
	runs  *runs

	batch int
	// wake is the time of the next step if nothing changes, or zero for never.
	wake time.Time
	wave time.Time // when the last wave was stopped

	admitted bool // the roll call has ended
	yields   *int
	yielded  time.Time // when yields was last set

	outvoted, unanswered, blocked obstacle
}

// passed reports whether d has passed since a time. If not, it arranges a step for that moment.
func (s *steps) passed(since time.Time, d time.Duration) bool {
	at := since.Add(d)
	if !time.Now().Before(at) {
		return true
	}
	if s.wake.IsZero() || at.Before(s.wake) {
		s.wake = at
	}
	return false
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
			var alarm <-chan time.Time
			if !s.wake.IsZero() {
				alarm = time.After(time.Until(s.wake))
			}
			select {
			case <-alarm:
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return context.Cause(ctx)
}

// step sends at most one transaction, and waits until the view includes its effect.
func (s *steps) step(ctx context.Context) (wrote bool, _ error) {
	changed, err := s.view.update(ctx)
	if err != nil {
		return false, err
	}
	s.wake = time.Time{}
	conditions, ops := s.next(changed)
	if len(ops) == 0 {
		return false, nil
	}
	r, err := s.c.Txn(ctx).If(conditions...).Then(ops...).Commit()
	if err != nil {
		return false, err
	}
	return true, s.view.cache.WaitForRevision(ctx, r.Header.Revision)
}

// next starts and stops functions, and returns the most urgent write. Deletions come first and
// alone, because a full store refuses a transaction with a put.
func (s *steps) next(changed []int) (conditions []client.Cmp, ops []client.Op) {
	v, key, leaving := s.view, s.keys.Entry(s.lease), s.runs.ctx.Err() != nil
	self, owned := v.instance(s.lease), v.Claims[groupkeys.Owner{Lease: s.lease, Count: s.count}]
	p, call := v.plan(s.lease), v.rollCall(s.lease)
	if self.Serves() != s.count {
		p = plan{share: len(owned)} // a damaged entry is no reason to stop
	} else if s.count > 0 {
		s.reportObstacles()
	}
	s.runs.adjust(changed, owned, p.share)
	s.stopSurplus(p)
	switch entry := s.entry(p, call); {
	case leaving && self.KeyValue != nil:
		ops = append(ops, client.OpDelete(key))
	case leaving || len(s.runs.idle) > 0:
		for shard, token := range s.runs.idle {
			if ops = append(ops, s.keys.release(s.count, shard, token)); len(ops) == s.batch {
				break
			}
		}
	case string(self.GetValue()) != entry || call.asked:
		conditions = append(conditions, client.ModRevision(key).Less(v.revision+1)) // the request may arrive late
		ops = append(ops, client.OpPut(key, entry, client.WithLease(client.LeaseID(s.lease))))
	default:
		conditions = s.keys.only(s.count)
		for _, shard := range p.take[:min(len(p.take), s.batch)] {
			ops = append(ops, s.keys.take(s.count, shard, client.LeaseID(s.lease)))
		}
	}
	return conditions, ops
}

// stopSurplus stops the next wave of the shards above the share, if the last one has found its new owners.
func (s *steps) stopSurplus(p plan) {
	switch active := len(s.runs.active); {
	case active <= p.share:
	case p.share == 0: // if the count changes, all shards wait for the last of these
		s.runs.shrink(0)
	case len(s.runs.idle) > 0 || p.free >= maxBatch:
	case active == len(s.runs.byShard) || s.passed(s.wave, waveTimeout):
		s.runs.shrink(max(p.share, active-maxBatch))
		s.wave = time.Now()
		s.runs.changed.raise() // the next step arranges the next wave
	}
}

// obstacle is a reason to wait, which is reported once.
type obstacle struct {
	id       int64 // 0 for none
	since    time.Time
	reported bool
}

// lasts records the present obstacle, and returns true once when it has been the same for d.
func (s *steps) lasts(o *obstacle, id int64, d time.Duration) bool {
	if o.id != id {
		*o = obstacle{id: id, since: time.Now()}
	}
	if id == 0 || o.reported {
		return false
	}
	o.reported = s.passed(o.since, d)
	return o.reported
}

// reportObstacles reports another count than that of this instance, and a foreign key among the claims.
func (s *steps) reportObstacles() {
	if count, _ := s.view.Count(); s.lasts(&s.outvoted, int64(count-s.count), 0) {
		s.report(fmt.Errorf("the group has %d shards, so this instance runs none until most instances have %d", count, s.count))
	}
	if key, lease := s.view.Blocker(); s.lasts(&s.blocked, lease, s.ttl) {
		s.report(fmt.Errorf("the key %q with lease %x blocks shards, and was not claimed by a listed instance: "+
			"delete it, unless that lease belongs to an instance that is still stopping", key, lease))
	}
}
