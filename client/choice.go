package client

// This file has the rules for the choice of endpoints. They are pure functions, without clocks, locks or connections.

import (
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/coordd/coordd/protocol"
)

const (
	// A call is late after minLateAfter and twice the usual latency, or after maxLateAfter.
	minLateAfter = 40 * time.Millisecond
	maxLateAfter = time.Second

	checkTimeout = 2 * time.Second // an endpoint has failed if it serves no probe in this time
	probeTimeout = time.Second

	// probeFirst and probeLongest bound the time between probes of an endpoint that is set aside.
	probeFirst   = 250 * time.Millisecond
	probeLongest = 5 * time.Second
	// longestRest bounds the pause after a check. wearyRest does so while even probes take
	// long at all endpoints, as in an overload or without a quorum.
	longestRest = time.Second
	wearyRest   = 16 * time.Second

	// A slow endpoint returns after firstProbation quick probes in a row. That number doubles, up
	// to longestProbation, if the endpoint is slow again within relapseTime.
	firstProbation   = 4
	longestProbation = 32
	relapseTime      = time.Minute
)

// lateAfter returns the time after which a call is late.
func lateAfter(usual time.Duration) time.Duration { return min(minLateAfter+2*usual, maxLateAfter) }

// nextUsual returns the usual latency after a call. It falls quickly and rises slowly, so it follows quick endpoints
// and small calls.
func nextUsual(usual, took time.Duration) time.Duration {
	if took < usual {
		return usual - (usual-took)/2
	}
	return usual + (min(took, maxLateAfter)-usual)/16
}

// standing is what the checks have found out about an endpoint. pool.mu guards it.
type standing struct {
	aside     bool      // the endpoint gets work only if there is no other
	owed      int       // number of quick probes until a slow endpoint returns
	probation int       // the value of owed after a probe that was not quick
	returned  time.Time // end of the last probation
	// pause is the time between probes while the endpoint is set aside.
	pause time.Duration
	// probeAt is the time of the next such probe.
	probeAt time.Time

	checking bool
	checked  time.Time // end of the last check
	// rest is the time from the end of the last check to the earliest next one.
	rest   time.Duration
	served time.Time // start of the last call that needed the leader and was not late
}

// failed returns the standing of an endpoint that new work avoids until it serves a probe.
func (s standing) failed(now time.Time) standing {
	if !s.aside {
		s.aside = true
		s.pause = probeFirst
		s.probeAt = now.Add(probeFirst)
	}
	return s
}

// demoted is like failed, but the endpoint must also pass a probation.
func (s standing) demoted(now time.Time) standing {
	if s.owed == 0 {
		if now.Sub(s.returned) > relapseTime {
			s.probation = 0
		}
		s.probation = min(max(2*s.probation, firstProbation), longestProbation)
	}
	s.owed = s.probation
	return s.failed(now)
}

// admitted returns the standing of an endpoint that takes turns again.
func (s standing) admitted(now time.Time) standing {
	if s.aside {
		s.aside = false
		s.owed = 0
		s.returned = now
	}
	return s
}

// afterCheck returns the standing after a check. serves is its result, and late means that a call is still overdue.
func (s standing) afterCheck(begin, end time.Time, usual time.Duration, serves, late bool) standing {
	took := end.Sub(begin)
	switch {
	case !s.aside:
	case serves && (s.owed == 0 || took < lateAfter(usual)):
		s.pause = probeFirst
		if s.owed--; s.owed <= 0 {
			s = s.admitted(end)
		}
	default:
		s.pause = min(2*s.pause, probeLongest)
		if s.owed > 0 {
			s.owed = s.probation
		}
	}
	// The rest doubles while checks follow each other closely and calls stay late, so that probes add little load.
	switch {
	case took >= probeTimeout && s.owed == 0:
		s.rest = min(max(2*s.rest, probeFirst), wearyRest)
	case begin.Sub(s.checked) > 2*s.rest+probeFirst, took < protocol.ProbeMargin && !late:
		s.rest = protocol.ProbeMargin
	default:
		s.rest = min(2*s.rest, longestRest)
	}
	s.checking = false
	s.checked = end
	s.probeAt = end.Add(s.pause)
	return s
}

// Ranks of endpoints. pick prefers low ranks.
const (
	notReady = 1 // not connected
	failing  = 2 // the last attempt to connect failed
	avoided  = 3 // the last attempt of the caller failed there
	setAside = 4 // not healthy
)

// rankOf returns the rank of an endpoint whose connection is in a state.
func rankOf(aside bool, state connectivity.State) (rank int) {
	if aside {
		rank = setAside
	}
	switch state {
	case connectivity.Ready:
		return rank
	case connectivity.TransientFailure, connectivity.Shutdown:
		return rank + failing
	}
	return rank + notReady
}

// mobility is the condition under which work leaves its endpoint.
type mobility uint8

const (
	never    mobility = iota // it could run twice
	ifGone                   // a move does harm, so the member must be silent or without a leader
	ifFailed                 // a move is expensive
	ifSlow
)

// leaves reports whether a call or a stream may leave its endpoint for a cause.
func (m mobility) leaves(cause error, stream bool) bool {
	switch cause {
	case errSlow:
		return m == ifSlow
	case errStuck:
		return m >= ifFailed
	}
	return m != never && (stream || cause != errRemoved)
}
