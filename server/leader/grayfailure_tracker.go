package leader

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
)

// trackedSymptom is a symptom that was seen at one or more evaluations.
type trackedSymptom struct {
	symptom
	age    time.Duration // the time for which it was seen, without the gaps
	last   time.Time
	logged bool
}

// grayTracker follows symptoms over time, so that one that flickers is reported as one. It has at
// most one entry for each key. Only the loop uses it.
type grayTracker struct {
	interval time.Duration
	logger   *zap.Logger
	all      []*trackedSymptom
	updated  time.Time // when update was last called
}

// update adds the symptoms of an evaluation, and returns those that last and follow from no other one.
// Without recent writes, there is no new evidence of a slow disk.
func (s *grayTracker) update(found []symptom, writes bool, now time.Time) (lasting []*coorddpb.Symptom) {
	for _, f := range found {
		i := slices.IndexFunc(s.all, func(o *trackedSymptom) bool { return o.symptomKey == f.symptomKey })
		if i < 0 {
			i = len(s.all)
			s.all = append(s.all, new(trackedSymptom))
		} else if s.all[i].last.Equal(s.updated) && (writes || f.kind != coorddpb.Symptom_SLOW_DISK) {
			s.all[i].age += min(now.Sub(s.updated), sampleIntervals*s.interval)
		}
		s.all[i].symptom = f
		s.all[i].last = now
	}
	s.updated = now
	s.all = slices.DeleteFunc(s.all, func(o *trackedSymptom) bool {
		ended := now.Sub(o.last) > s.linger(o.kind)
		if ended && o.logged {
			s.logger.Info("a voter or link is no longer slow or faulty", symptom{symptomKey: o.symptomKey}.fields()...)
		}
		return ended
	})
	for _, o := range s.all {
		for _, by := range s.all {
			if s.lasts(by) && by.explains(o.symptomKey) {
				by.age = max(by.age, o.age)
				o.age = 0
			}
		}
	}
	for _, o := range s.all {
		if s.lasts(o) {
			lasting = append(lasting, o.report(o.age))
		}
		if !o.logged && o.age >= lingerIntervals*s.interval {
			o.logged = true
			s.logger.Warn("a voter or link is slow or faulty; run coordd doctor", o.fields()...)
		}
	}
	return lasting
}

func (s *grayTracker) lasts(o *trackedSymptom) bool { return o.age >= debounceIntervals*s.interval }

// linger returns the time after which a symptom that is not seen again has ended.
func (s *grayTracker) linger(kind coorddpb.Symptom_Kind) time.Duration {
	switch kind {
	case coorddpb.Symptom_LINK_DOWN:
		return 0
	// A quiet link shows packet loss only at times, so its symptoms linger longer.
	case coorddpb.Symptom_SLOW_LINK, coorddpb.Symptom_SLOW_NETWORK:
		return 4 * lingerIntervals * s.interval
	}
	return lingerIntervals * s.interval
}
