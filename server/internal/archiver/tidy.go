package archiver

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/internal/backup/archive"
)

// expireEvery is the longest time between two looks for old objects.
const expireEvery = time.Hour

// tidy merges the logs that each check has listed, and deletes old objects after each base and from time to time.
func (s *session) tidy(ctx context.Context) {
	every := expireEvery
	if s.Policy.Retention > 0 {
		every = min(every, max(s.Policy.Retention/4, time.Second))
	}
	wall, began := s.Member.Now().Round(0), time.Now()
	var merged uint64    // index of the newest base at the last merge
	var expired struct { // the last attempt, which may have read a whole base
		at    time.Time
		based *archive.Base
		err   error
	}
	for await(ctx, every, s.untidy) {
		var p progress
		var listed *archive.Verdict
		s.locked(func() { p, listed, s.listed = s.progress, s.listed, nil })
		due := p.based != expired.based || s.Policy.Retention > 0 && time.Since(expired.at) >= every
		if p.based == nil || listed == nil && !due {
			continue
		}
		s.attempt(ctx, tidying, func(ctx context.Context) (err error) {
			if listed != nil {
				err, merged = s.merge(ctx, p, listed.Period, cmp.Or(merged, p.based.At.Index)), p.based.At.Index
				err = cmp.Or(err, s.Archive.Prune(ctx, listed.Hollow...))
			}
			if due { // a clock that has jumped ahead since the session began does not count
				now := time.UnixMilli(min(s.Member.Now().UnixMilli(), wall.Add(time.Since(began)).UnixMilli()))
				expired.at, expired.based, expired.err = time.Now(), p.based, s.expire(ctx, now)
			}
			return cmp.Or(expired.err, err)
		})
	}
}

// merge merges the small logs of a period from an index on.
func (s *session) merge(ctx context.Context, was progress, p *archive.Period, from uint64) error {
	err := s.Archive.Merge(ctx, &archive.Period{Logs: p.LogsFrom(from), Spare: p.Spare, Fork: p.Fork})
	if damage, ok := errors.AsType[archive.DamagedLog](err); ok {
		if damage.Log.To.Index > was.based.At.Index {
			s.renew(was, err)
		}
	} else if !archive.Vanished(err) { // the last leader may still merge
		return err
	}
	return nil
}

// expire deletes what no restore within the retention needs.
func (s *session) expire(ctx context.Context, now time.Time) error {
	if s.Policy.Retention == 0 {
		return nil
	}
	bases, err := s.Archive.Bases(ctx, s.origin)
	if err != nil {
		return err
	}
	tolerance := s.Policy.Retention / 20
	cutoff := now.Add(-s.Policy.Retention - tolerance)
	keep, ok := archive.Aged(bases, cutoff, now)
	if !ok || keep.At.Index > s.current().end.Index || !s.Member.TrustsClock(ctx, tolerance) {
		return nil
	}
	return s.Archive.Expire(ctx, bases, keep, cutoff)
}
