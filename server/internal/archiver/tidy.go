package archiver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/archive"
)

const (
	// expireEvery is the longest time between two looks for old objects.
	expireEvery = time.Hour
	// forkPause is the time between two looks at a fork.
	forkPause = 10 * time.Second
)

// tidy merges logs and deletes old objects, when the session asks for it and from time to time.
func (s *session) tidy(ctx context.Context) {
	every := expireEvery
	if s.Policy.Retention > 0 {
		every = min(every, max(s.Policy.Retention/4, time.Second))
	}
	wall, began := s.Member.Now().Round(0), time.Now()
	var merged archive.Position
	for await(ctx, s.tidyPause(every), s.untidy) {
		for p := s.current(); p.period > 0 && ctx.Err() == nil; p = s.current() {
			if s.attempt(ctx, tidying, func(ctx context.Context) (err error) {
				if (p.end != merged || s.Status().Fork) && p.end.Print != 0 {
					if err = s.merge(ctx, p); err == nil {
						merged = p.end
					}
				}
				// A clock that has jumped ahead since the session began does not count.
				now := time.UnixMilli(min(s.Member.Now().UnixMilli(), wall.Add(time.Since(began)).UnixMilli()))
				return cmp.Or(s.expire(ctx, now), err)
			}) {
				break
			}
		}
	}
}

// tidyPause returns the time until the next look. It is short during a fork, which an operator may end at any time.
func (s *session) tidyPause(usual time.Duration) time.Duration {
	if s.Status().Fork {
		return min(usual, forkPause)
	}
	return usual
}

// merge merges the small logs since the last base. It also finds what others have done to the archive.
func (s *session) merge(ctx context.Context, was progress) error {
	periods, _, err := s.recent(ctx)
	if err != nil {
		return err
	}
	s.noteFork(slices.ContainsFunc(periods, func(p *archive.Period) bool { return p.Fork }))
	var own *archive.Period
	for _, p := range periods {
		if has, err := s.Archive.Has(ctx, p, was.end); err != nil {
			return err
		} else if has {
			own = p
		}
	}
	lost := was.based != nil && (own == nil || len(own.Bases) == 0)
	s.locked(func() {
		if s.small = 0; lost && s.based == was.based && !s.fork {
			s.based = nil
		} else {
			lost = false
		}
	})
	if lost {
		s.Logger.Error("objects have vanished from the archive; writing a new snapshot. Do rules of the bucket delete them?",
			zap.String("backup-url", s.Archive.Location))
		now := s.Member.Now()
		s.locked(func() { s.gap = now })
		signal(s.changed)
	}
	if own == nil {
		return nil
	}
	if err := s.Archive.Merge(ctx, own); !archive.Vanished(err) { // the last leader may still merge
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
