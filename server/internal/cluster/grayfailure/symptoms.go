package grayfailure

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
)

// place identifies a symptom.
type place struct {
	kind          coorddpb.Symptom_Kind
	member, other uint64
}

func linkPlace(kind coorddpb.Symptom_Kind, a, b uint64) place {
	return place{kind, min(a, b), max(a, b)}
}

// symptom is a [coorddpb.Symptom] without its age.
type symptom struct {
	place
	delay, usual time.Duration
}

func (s symptom) report(age time.Duration) *coorddpb.Symptom {
	return &coorddpb.Symptom{
		Kind: s.kind, Member: s.member, Other: s.other,
		DelayUs: s.delay.Microseconds(), UsualUs: s.usual.Microseconds(), AgeMs: age.Milliseconds(),
	}
}

func (s symptom) fields() []zap.Field {
	fields := []zap.Field{zap.Stringer("symptom", s.kind), zap.Stringer("member", member.ID(s.member))}
	if s.other != 0 {
		fields = append(fields, zap.Stringer("other", member.ID(s.other)))
	}
	if s.delay > 0 {
		fields = append(fields, zap.Duration("delay", s.delay), zap.Duration("usual", s.usual))
	}
	return fields
}

// explains reports whether another symptom follows from this one.
func (p place) explains(o place) bool {
	if p.member != o.member && p.member != o.other || o.kind == p.kind || o.kind == coorddpb.Symptom_LINK_DOWN {
		return false
	}
	return p.kind == coorddpb.Symptom_STARVED || p.kind == coorddpb.Symptom_SLOW_NETWORK && o.kind == coorddpb.Symptom_SLOW_LINK
}

// symptoms returns the voters and links that stand out. A link can occur once for each end.
func (w view) symptoms() (found []symptom) {
	for _, v := range w.voters {
		poor := func(l *peerpb.PulseLink) bool { return !l.Up || micros(l.DelayUs) >= w.floor }
		if micros(max(v.LateUs, v.DiskUs)) < w.floor && !slices.ContainsFunc(v.Links, poor) {
			continue // as almost always
		}
		var disks, timers, links []int64 // of the others
		for _, o := range w.voters {
			if o.id == v.id || !o.measured() {
				continue
			}
			disks, timers = append(disks, o.DiskUs), append(timers, o.LateUs)
			for _, l := range o.Links {
				if l.Up && l.To != v.id {
					links = append(links, l.DelayUs)
				}
			}
		}
		compare := func(p place, us int64, others []int64) {
			if p.kind != coorddpb.Symptom_STARVED && (w.late(p.member) || w.late(p.other)) {
				return // even if all are late, so that none counts as starved
			}
			if len(others) > 0 && w.slow(micros(us), micros(median(others))) {
				found = append(found, symptom{p, micros(us), micros(median(others))})
			}
		}
		compare(place{kind: coorddpb.Symptom_STARVED, member: v.id}, v.LateUs, timers)
		compare(place{kind: coorddpb.Symptom_SLOW_DISK, member: v.id}, v.DiskUs, disks)
		var own []int64
		for _, l := range v.Links {
			between := func(o voter) bool { return v.link(o.id).GetUp() && w.bridges(o, l) }
			if l.Up {
				own = append(own, l.DelayUs)
				compare(linkPlace(coorddpb.Symptom_SLOW_LINK, v.id, l.To), l.DelayUs, links)
			} else if !l.Hears && slices.ContainsFunc(w.voters, between) {
				found = append(found, symptom{place: linkPlace(coorddpb.Symptom_LINK_DOWN, v.id, l.To)})
			}
		}
		if len(own) > 1 {
			compare(place{kind: coorddpb.Symptom_SLOW_NETWORK, member: v.id}, median(own), links)
		}
	}
	return found
}

// late reports whether the timers of a voter are so late that its other figures prove nothing.
func (w view) late(id uint64) bool { return micros(w.find(id).GetLateUs()) >= w.floor }

// median sorts the numbers, and returns the lower one of the middle.
func median(numbers []int64) int64 {
	slices.Sort(numbers)
	return numbers[(len(numbers)-1)/2]
}
