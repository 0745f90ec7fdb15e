package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/keytext"
)

const (
	// An election timeout should last wantedTrips round trips between voters. An election itself takes two, so below
	// leastTrips a small delay lets it fail.
	wantedTrips = 10
	leastTrips  = 4
	// handoverTime is more than the longest wait for a handover, in election timeouts.
	handoverTime = 700
)

// roundTrip returns the round trip that m has measured to another member, or 0.
func (m *member) roundTrip(to *member) time.Duration {
	return time.Duration(m.link(to).GetRoundTripUs()) * time.Microsecond
}

// roundTrips returns those that m has measured, in milliseconds, by the names of the others.
func (c *cluster) roundTrips(m *member) map[string]float64 {
	var all map[string]float64
	for _, to := range c.those(func(to *member) bool { return m.roundTrip(to) > 0 }) {
		if all == nil {
			all = map[string]float64{}
		}
		all[keytext.Printable(to.name)] = float64(m.roundTrip(to).Microseconds()) / 1000
	}
	return all
}

// timeouts reports election timeouts that are too short for the distance to the voters. A replica takes no part in
// elections. But its timeout decides when it has lost its leader, and when it lags. The round trips of a
// starved member are no distance.
func (e *exam) timeouts() {
	var short []*member
	var from, to *member // the longest way of those members
	severity := Advice
	for _, m := range e.members {
		timeout, others := millis(m.Report.GetElectionTimeoutMs()), slices.DeleteFunc(without(e.voters(), m), e.starved)
		if timeout == 0 || len(others) == 0 || e.starved(m) {
			continue
		}
		far := slices.MaxFunc(others, func(a, b *member) int { return cmp.Compare(m.roundTrip(a), m.roundTrip(b)) })
		trip := m.roundTrip(far)
		if timeout >= wantedTrips*trip || timeout >= leastTrips*trip && !m.votes() {
			continue
		}
		if short = append(short, m); from == nil || trip > from.roundTrip(to) {
			from, to = m, far
		}
		if timeout < leastTrips*trip {
			severity = Urgent
		}
	}
	if from == nil {
		return
	}
	means := "A small delay makes a read replica lose its leader, or count as lagging."
	if slices.ContainsFunc(short, (*member).votes) {
		means = "A small delay causes an election, and an election may need several attempts. Writes wait meanwhile."
		short = e.those(func(m *member) bool { return m.votes() || slices.Contains(short, m) }) // voters need equal timeouts
	}
	heartbeat := (from.roundTrip(to)*5/4/(50*time.Millisecond) + 1) * 50 // with a margin, in round milliseconds
	e.add("timeouts-too-short", severity,
		fmt.Sprintf("A round trip from %s to %s takes %s, but the election timeout of %s is only %s.",
			from.name, to.name, Span(from.roundTrip(to)), from.name, Span(millis(from.Report.ElectionTimeoutMs))),
		means, e.restart(short, fmt.Sprintf("with --heartbeat-interval %d --election-timeout %d", heartbeat, wantedTrips*heartbeat)))
}

// preferred reports whether m is a voter with a higher priority than the leader of a serving cluster.
func (c *cluster) preferred(m *member) bool {
	return c.serves() && m.votes() && m.Report != nil && c.leader.Report != nil && m.Report.LeaderPriority > c.leader.Report.LeaderPriority
}

// priorities reports a preferred voter that has long been able to lead, and does not.
func (e *exam) priorities() {
	if !e.serves() || e.leader.Report == nil {
		return
	}
	preferred := e.those(func(m *member) bool {
		r := m.Report
		return e.preferred(m) && e.trouble(m) == "" && !e.sick(m) && !e.replaced(m) &&
			min(r.UptimeMs, e.leader.Report.UptimeMs) > handoverTime*r.ElectionTimeoutMs
	})
	if len(preferred) == 0 {
		return
	}
	seen := fmt.Sprintf("%s leads, although --leader-priority prefers %s.", e.leader.name, names(preferred))
	e.add("leader-not-preferred", Advice, seen,
		"The leader waits while a preferred voter is behind or has a full disk, and for up to ten minutes after it has lost the leadership.",
		Step{"Follow the other findings. If there are none, wait, or move the leadership now:", e.command("move-leader", preferred[0].argument())})
}
