//go:build unix

package job

import (
	"cmp"
	"slices"
	"time"
)

// The time between two surveys doubles from firstSurveyPause to lastSurveyPause.
const (
	firstSurveyPause = 10 * time.Millisecond
	lastSurveyPause  = time.Second
)

// surveyor keeps the inner sessions of a running job up to date. Only the supervisor's main goroutine uses it.
type surveyor struct {
	job    *tree
	report func(sessions []int) // tells the holder of a change; nil without a supervisor

	due      <-chan time.Time // nil unless the command runs undisturbed
	pause    time.Duration
	previous []int // the sessions that the last survey has found
}

// schedule sets the time until the next survey.
func (s *surveyor) schedule(pause time.Duration) {
	s.pause = pause
	s.due = time.After(s.pause)
}

// survey replaces the inner sessions. A session stays for one more survey after its wrapper has ended, because the
// signal that has ended the wrapper may not have reached the supervisor yet.
func (s *surveyor) survey() {
	before := s.job.inner
	s.job.inner = nil
	var members []process
	s.job.walkTable(descendantTable, func(p process) { members = append(members, p) })
	for _, p := range members {
		s.job.include(p.session)
	}
	found := slices.Clone(s.job.inner)
	for _, session := range s.previous {
		s.job.include(session)
	}
	s.previous = found
	if s.report != nil && !slices.Equal(before, s.job.inner) {
		s.report(s.job.inner)
	}
}

// includes reports whether all descendants in a session belong to the job.
func (t *tree) includes(session int) bool {
	return session == t.session || slices.Contains(t.inner, session)
}

// include makes a session a part of the job.
func (t *tree) include(session int) {
	if !t.includes(session) {
		t.inner = append(t.inner, session)
	}
}

// isEldest reports whether p has started before all other children of its parent. The eldest child of a supervisor is
// its command, and the others are orphans.
func isEldest(p process, pids []int, read func(int) process) bool {
	return !slices.ContainsFunc(pids, func(pid int) bool {
		other := read(pid)
		return other.parent == p.parent && cmp.Or(cmp.Compare(other.start, p.start), other.pid-p.pid) < 0
	})
}
