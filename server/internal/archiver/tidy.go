package archiver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/archive"
)

// expireEvery is the longest time between two looks for old objects.
const expireEvery = time.Hour

// tidy reviews the archive while it changes, and deletes old objects after each base and from time to time.
func (s *session) tidy(ctx context.Context) {
	every := expireEvery
	if s.Policy.Retention > 0 {
		every = min(every, max(s.Policy.Retention/4, time.Second))
	}
	wall, began := s.Member.Now().Round(0), time.Now()
	var reviewed archive.Position
	var expired struct { // the last attempt, which may have read a whole base
		at    time.Time
		based *archive.Base
		err   error
	}
	for pause := min(s.Policy.Review, every); await(ctx, pause, s.untidy); {
		p, st := s.current(), s.Status()
		due := p.based != expired.based || s.Policy.Retention > 0 && time.Since(expired.at) >= every
		troubled := st.Fork || st.Shared || st.TidyError != "" // an operator may end that at any time
		if p.end.Print == 0 || p.end == reviewed && !due && !troubled {
			continue
		}
		if s.attempt(ctx, tidying, func(ctx context.Context) error {
			err := s.review(ctx, p)
			if due { // a clock that has jumped ahead since the session began does not count
				now := time.UnixMilli(min(s.Member.Now().UnixMilli(), wall.Add(time.Since(began)).UnixMilli()))
				expired.at, expired.based, expired.err = time.Now(), p.based, s.expire(ctx, now)
			}
			return cmp.Or(expired.err, err)
		}) {
			reviewed = p.end
		}
	}
}

// review finds what others have done to the archive, and merges the small logs since the last base.
func (s *session) review(ctx context.Context, was progress) error {
	periods, _, err := s.recent(ctx)
	if err != nil {
		return err
	}
	fork := slices.ContainsFunc(periods, func(p *archive.Period) bool { return p.Fork })
	s.noteFork(fork)
	own := new(archive.Period)
	for _, p := range periods {
		if has, err := s.Archive.Has(ctx, p, was.end); has || errors.Is(err, archive.ErrDamaged) {
			own = p
		} else if err != nil {
			return err
		}
	}
	if len(own.Bases) == 0 && fork { // the other side may have merged the logs that both share
		s.renew(was, nil)
	} else if len(own.Bases) == 0 {
		s.renew(was, errors.New("objects have vanished; do rules of the bucket delete them?"))
	}
	if n := len(own.Bases); n > 0 && !fork {
		s.locked(func() { s.unreviewed = own.Bases[n-1].At.Index })
	}
	err = s.Archive.Merge(ctx, own)
	if damage, ok := errors.AsType[archive.DamagedLog](err); ok {
		if was.based != nil && damage.Log.To.Index > was.based.At.Index {
			s.renew(was, err)
		}
	} else if err != nil && !archive.Vanished(err) { // the last leader may still merge
		return err
	}
	return s.findOthers(ctx)
}

// renew makes a base due, because the last one does not lead to the newest state. loss is the reason, or nil if nothing
// is lost.
func (s *session) renew(was progress, loss error) {
	now, due := s.Member.Now(), false
	s.locked(func() {
		if due = was.based != nil && s.based == was.based; due {
			s.based, s.restorable = nil, time.Time{}
		}
		if due && loss != nil {
			s.gap = now
		}
	})
	if due && loss != nil {
		s.Logger.Error("the archive has a gap; writing a new snapshot", zap.String("backup-url", s.Archive.Location), zap.Error(loss))
	}
	signal(s.changed)
}

// findOthers warns if a cluster that began empty shares its archive.
func (s *session) findOthers(ctx context.Context) error {
	var parent uint64
	if s.locked(func() { parent = s.parent }); parent != 0 {
		return nil
	}
	origins, err := s.survey(ctx)
	if err != nil {
		return err
	}
	shared, was := slices.ContainsFunc(origins, func(origin uint64) bool { return origin != s.origin }), false
	if s.locked(func() { was, s.shared = s.shared, shared }); shared && !was {
		s.Logger.Warn("the archive also has another cluster; if this one has started empty by mistake, restore that one",
			zap.String("backup-url", s.Archive.Location))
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
