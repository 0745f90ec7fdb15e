package grayfailure

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
)

// sighting is a symptom that was seen at one or more looks.
type sighting struct {
	symptom
	age    time.Duration // the time for which it was seen, without the gaps
	last   time.Time
	logged bool
}

// sightings follows symptoms over time, so that one that flickers is reported as one. It has at
// most one entry for each place. Only the loop uses it.
type sightings struct {
	interval time.Duration
	logger   *zap.Logger
	all      []*sighting
	looked   time.Time // of the last update
}

// update adds the symptoms of a look, and returns those that last and follow from no other one.
// Without recent writes, there is no new evidence of a slow disk.
func (s *sightings) update(found []symptom, writes bool, now time.Time) (lasting []*coorddpb.Symptom) {
	for _, f := range found {
		i := slices.IndexFunc(s.all, func(o *sighting) bool { return o.place == f.place })
		if i < 0 {
			i, s.all = len(s.all), append(s.all, new(sighting))
		} else if s.all[i].last.Equal(s.looked) && (writes || f.kind != coorddpb.Symptom_SLOW_DISK) {
			s.all[i].age += min(now.Sub(s.looked), sampleLooks*s.interval)
		}
		s.all[i].symptom, s.all[i].last = f, now
	}
	s.looked = now
	s.all = slices.DeleteFunc(s.all, func(o *sighting) bool {
		ended := now.Sub(o.last) > s.linger(o.kind)
		if ended && o.logged {
			s.logger.Info("a voter or link no longer shows its symptom", symptom{place: o.place}.fields()...)
		}
		return ended
	})
	for _, o := range s.all {
		for _, by := range s.all {
			if s.lasts(by) && by.explains(o.place) {
				by.age, o.age = max(by.age, o.age), 0
			}
		}
	}
	for _, o := range s.all {
		if s.lasts(o) {
			lasting = append(lasting, o.report(o.age))
		}
		if !o.logged && o.age >= lingerLooks*s.interval {
			o.logged = true
			s.logger.Warn("a voter or link is sick; run coordd doctor", o.fields()...)
		}
	}
	return lasting
}

func (s *sightings) lasts(o *sighting) bool { return o.age >= holdLooks*s.interval }

// linger returns the time after which a symptom that is not seen again has ended.
func (s *sightings) linger(kind coorddpb.Symptom_Kind) time.Duration {
	switch kind {
	case coorddpb.Symptom_LINK_DOWN:
		return 0
	case coorddpb.Symptom_SLOW_LINK, coorddpb.Symptom_SLOW_NETWORK: // a quiet link shows loss only at times
		return 4 * lingerLooks * s.interval
	}
	return lingerLooks * s.interval
}
