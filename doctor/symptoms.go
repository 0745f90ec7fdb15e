package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coorddpb"
)

// lasting is the age from which a symptom is a fault. Busy machines have shorter ones.
const lasting = 5 * time.Second

const (
	slowSync = 100 * time.Millisecond // mean time of an fsync from which any disk is slow
	minSyncs = 5                      // that such a mean needs
)

// symptom is evidence against a member, or against the link between two members.
type symptom struct {
	*coorddpb.Symptom
	at    *member
	other *member // nil unless it is about a link
	syncs uint64  // if not 0, the delay is the mean of these fsyncs, and was compared with no other
}

// resolve returns a symptom with its members, and reports whether they and its kind are known.
func (c *cluster) resolve(from *coorddpb.Symptom) (symptom, bool) {
	s := symptom{Symptom: from, at: c.byID(from.GetMember())}
	switch from.GetKind() {
	case coorddpb.Symptom_SLOW_LINK, coorddpb.Symptom_LINK_DOWN:
		s.other = c.byID(from.Other)
		return s, s.at != nil && s.other != nil && s.at != s.other
	case coorddpb.Symptom_SLOW_DISK, coorddpb.Symptom_STARVED, coorddpb.Symptom_SLOW_NETWORK,
		coorddpb.Symptom_SILENT, coorddpb.Symptom_HANGING_DISK:
		return s, s.at != nil
	}
	return s, false
}

// members returns the member of a symptom, or the ends of its link in the order of their names.
func (s symptom) members() []*member {
	switch {
	case s.other == nil:
		return []*member{s.at}
	case s.other.name < s.at.name:
		return []*member{s.other, s.at}
	}
	return []*member{s.at, s.other}
}

func (s symptom) touches(m *member) bool { return s.at == m || s.other == m }

// between reports whether s is about one of two members, or about their link.
func (s symptom) between(a, b *member) bool {
	return (s.at == a || s.at == b) && (s.other == nil || s.other == a || s.other == b)
}

// explains reports whether o follows from s. A starved process also measures slow disks and links.
func (s symptom) explains(o symptom) bool {
	return s.Kind != o.Kind && o.touches(s.at) &&
		(s.Kind == coorddpb.Symptom_STARVED || s.Kind == coorddpb.Symptom_SLOW_NETWORK && o.other != nil)
}

// evidence returns what was measured, as a clause.
func (s symptom) evidence() string {
	delay, usual := Span(millis(s.DelayUs/1000)), Span(millis(max(s.UsualUs/1000, 1)))
	switch s.Kind {
	case coorddpb.Symptom_SLOW_DISK:
		return fmt.Sprintf("writes to the WAL of %s took %s, against %s at the other voters", s.at.name, delay, usual)
	case coorddpb.Symptom_STARVED:
		return fmt.Sprintf("the timers of %s were %s late, against %s at the other voters", s.at.name, delay, usual)
	case coorddpb.Symptom_SLOW_NETWORK:
		return fmt.Sprintf("round trips to %s were delayed by %s, against %s on the other links", s.at.name, delay, usual)
	case coorddpb.Symptom_SLOW_LINK:
		return fmt.Sprintf("round trips between %s were delayed by %s, against %s on the other links", names(s.members()), delay, usual)
	case coorddpb.Symptom_LINK_DOWN:
		return names(s.members()) + " did not reach each other"
	case coorddpb.Symptom_SILENT:
		return fmt.Sprintf("a majority heard nothing from %s for %s", s.at.name, delay)
	}
	return "a write to the disk of " + s.at.name + " did not finish"
}

// fitness returns the comparison of the voters by m, or nil. A member that is quarantined may
// describe another cluster.
func (m *member) fitness() *coorddpb.Fitness {
	if m.Report.GetAside() != "" {
		return nil
	}
	return m.Report.GetFitness()
}

// heardBy returns the voters that have current figures of m.
func (c *cluster) heardBy(m *member) []*member {
	return c.those(func(by *member) bool { return slices.Contains(by.fitness().GetCompared(), m.id) })
}

// mergeSymptoms returns the oldest report of each symptom, without those of members that are down.
func (c *cluster) mergeSymptoms() (all []symptom) {
	gone := func(m *member) bool { return m.Report == nil && len(c.heardBy(m)) == 0 }
	for _, by := range c.members {
		for _, reported := range by.fitness().GetSymptoms() {
			s, ok := c.resolve(reported)
			if !ok || slices.ContainsFunc(s.members(), gone) {
				continue
			}
			same := func(o symptom) bool { return o.Kind == s.Kind && slices.Equal(o.members(), s.members()) }
			if i := slices.IndexFunc(all, same); i < 0 {
				all = append(all, s)
			} else if s.AgeMs > all[i].AgeMs {
				all[i] = s
			}
		}
	}
	return all
}

// silences reports whether s can be the reason why the answering member has no report of m.
func (c *cluster) silences(s symptom, m *member) bool {
	return m.Report == nil && s.Kind != coorddpb.Symptom_SLOW_DISK && s.between(c.self, m) && len(c.heardBy(m)) > 0
}

// selectSymptoms returns the symptoms that last and follow from no other fault. One that has cost
// a report counts at once, because the member would otherwise pass for down.
func (c *cluster) selectSymptoms() []symptom {
	all := slices.DeleteFunc(slices.Clone(c.sighted), func(s symptom) bool {
		return millis(s.AgeMs) < lasting && !slices.ContainsFunc(c.members, func(m *member) bool { return c.silences(s, m) })
	})
	for _, m := range c.members {
		known := func(s symptom) bool { return s.at == m && s.Kind == coorddpb.Symptom_SLOW_DISK }
		if s, slow := m.slowSyncs(); slow && !slices.ContainsFunc(all, known) {
			all = append(all, s)
		}
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s symptom) bool {
		return c.secondary(s) || slices.ContainsFunc(all, func(by symptom) bool { return by.explains(s) })
	})
	for _, m := range c.members {
		all = c.joinLinks(all, m)
	}
	return all
}

// joinLinks replaces the slow links of m by one symptom of its network, if all of them are slow.
// Lost packets seldom delay all links at the same time, so voters may report them one by one.
func (c *cluster) joinLinks(all []symptom, m *member) []symptom {
	own := func(s symptom) bool { return s.Kind == coorddpb.Symptom_SLOW_LINK && s.touches(m) }
	rest := slices.DeleteFunc(slices.Clone(all), own)
	if len(all)-len(rest) < max(2, len(c.voters())-1) {
		return all
	}
	joined := proto.CloneOf(all[slices.IndexFunc(all, own)].Symptom)
	joined.Kind = coorddpb.Symptom_SLOW_NETWORK
	return append(rest, symptom{Symptom: joined, at: m})
}

// secondary reports whether s follows from a state of its members that has a finding of its own.
func (c *cluster) secondary(s symptom) bool {
	if s.Kind == coorddpb.Symptom_SLOW_LINK && c.parted(s.at, s.other) {
		return true
	}
	network := s.other != nil || s.Kind == coorddpb.Symptom_SLOW_NETWORK
	return slices.ContainsFunc(s.members(), func(m *member) bool {
		// A catch-up fills the link.
		return m.Report.GetHangingDisk() != "" || network && c.catchUp(m) != nil && c.follows(m)
	})
}

// slowSyncs returns the symptom of a disk that is slow by its own samples. No comparison finds it
// on a learner, or if all disks are slow.
func (m *member) slowSyncs() (s symptom, slow bool) {
	recent := m.within(time.Minute)
	if len(recent) < 2 || millis(recent[0].AgeMs) < lasting {
		return s, false
	}
	if syncs, mean := m.syncsSince(m.before(lasting)); syncs >= minSyncs && mean < slowSync.Microseconds()/2 {
		return s, false // it has recovered
	}
	syncs, mean := m.syncsSince(recent[0])
	s = symptom{
		Symptom: &coorddpb.Symptom{Kind: coorddpb.Symptom_SLOW_DISK, DelayUs: mean},
		at:      m,
		syncs:   syncs,
	}
	return s, syncs >= minSyncs && mean >= slowSync.Microseconds()
}

// syncsSince returns the number of fsyncs of the WAL after a sample, and their mean in microseconds.
func (m *member) syncsSince(s *coorddpb.Sample) (syncs uint64, mean int64) {
	syncs = m.now().GetWalSyncs() - s.GetWalSyncs()
	return syncs, (m.now().GetWalSyncUs() - s.GetWalSyncUs()) / int64(max(syncs, 1))
}

// slowness returns in a few words why m itself is slow, or "".
func (c *cluster) slowness(m *member) (state string) {
	for _, s := range c.symptoms {
		if s.at == m {
			state = cmp.Or(state, slowKinds[s.Kind].state)
		}
	}
	return state
}

// sick reports whether m or one of its links has a lasting symptom.
func (c *cluster) sick(m *member) bool {
	return slices.ContainsFunc(c.symptoms, func(s symptom) bool { return s.touches(m) })
}

// starved reports whether any voter finds that m lacks processor time.
func (c *cluster) starved(m *member) bool {
	return slices.ContainsFunc(c.sighted, func(s symptom) bool { return s.at == m && s.Kind == coorddpb.Symptom_STARVED })
}

// linkDown reports whether a list has the symptom that two members do not reach each other.
func linkDown(list []symptom, a, b *member) bool {
	return slices.ContainsFunc(list, func(s symptom) bool { return s.Kind == coorddpb.Symptom_LINK_DOWN && s.between(a, b) })
}

// parted reports whether two members cannot count on each other for a quorum. A connection stays
// open for some seconds after its link has failed, so a symptom counts at once.
func (c *cluster) parted(a, b *member) bool {
	return a.misses(b) || b.misses(a) || linkDown(c.sighted, a, b)
}

// hindered reports whether two members are parted, or one of them or their link is slow.
func (c *cluster) hindered(a, b *member) bool {
	return c.parted(a, b) || slices.ContainsFunc(c.symptoms, func(s symptom) bool { return s.between(a, b) })
}
