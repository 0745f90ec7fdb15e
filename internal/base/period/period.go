// Package period decides when a job that runs once per period is due, and defines the record of its
// last run. Package concurrency reads and writes the record under the lock of the job. The commands
// and the console show it. This package has no state and reads no clock.
//
// # The rule
//
// Periods do not follow the calendar, because a scheduler can fire at the edge of any fixed period.
// Instead, each run has a due time, and the next run is due one period later. A caller may be early
// by the slack, an eighth of the period. That covers clocks that differ, and days of 23 hours.
//
//	the caller is                         the due time of its run is
//	early by more than the slack          none: it does not run
//	early, and comes once per period      now, so that the whole slack is available again
//	early, and callers come more often    unchanged, or each period would lose the slack
//	late by up to half a period           unchanged, so that a late run does not displace the next
//	later                                 now: missed periods are not made up
//
// A run that has failed or has not ended leaves the job due.
//
// # Clocks
//
// Times are those of the cluster's leader, so the clocks of callers only decide when they call. The
// leader's clock can be wrong, too. A record from the future therefore does not block the job. And
// after a success, the rest key blocks the job until a quarter of a period after the start. That key
// has a lease, which depends on no wall clock. The rule alone keeps three eighths between starts.
//
// # Keys
//
// The keys are beside the queue of the lock, because all clients wait for any key within it. They
// begin with the name of the lock, so that the permissions and the quota of its prefix apply.
package period

import (
	"encoding/json"
	"errors"
	"time"
)

// The keys of a job are the name of its lock with these suffixes.
const (
	RecordSuffix = ".last-run"
	RestSuffix   = ".last-run.recent"
)

// Min is the shortest period. It is the precision of the leader's times.
const Min = time.Second

// slackOf returns the time by which a caller may be early.
func slackOf(period time.Duration) time.Duration { return period / 8 }

// Rest returns the time from the start of a successful run until its rest key expires.
func Rest(period time.Duration) time.Duration { return period / 4 }

// State is the progress of a run.
type State string

// The states of a run.
const (
	Started   State = "started" // still runs, or has lost the lock
	Succeeded State = "succeeded"
	Failed    State = "failed"
)

// Record describes the last run of a job. It is stored as JSON. The zero value stands for no run.
type Record struct {
	State    State     `json:"state"`
	Error    string    `json:"error,omitempty"`
	Holder   string    `json:"holder"` // name of the session
	Token    int64     `json:"token,string"`
	PeriodMs int64     `json:"period_ms"`
	Due      time.Time `json:"due"`
	Start    time.Time `json:"start"`
	TookMs   int64     `json:"took_ms"`
	// Polled means that a caller came between this run and the next.
	Polled bool `json:"polled,omitempty"`
}

// maxRecord is the maximum size of a record in bytes. It bounds lists of jobs.
const maxRecord = 8 << 10

// Parse returns the record in the value of a key.
func Parse(value []byte) (Record, error) {
	var r Record
	if len(value) > maxRecord || json.Unmarshal(value, &r) != nil || r.State == "" || r.PeriodMs <= 0 || r.Start.IsZero() {
		return Record{}, errors.New("the value is not the record of a run")
	}
	return r, nil
}

// Period returns the period with which the run was started.
func (r Record) Period() time.Duration { return time.Duration(r.PeriodMs) * time.Millisecond }

// Took returns the duration of a run that has ended.
func (r Record) Took() time.Duration { return time.Duration(r.TookMs) * time.Millisecond }

// Next returns the due time of the run after r.
func (r Record) Next(period time.Duration) time.Time {
	due := r.Due
	if period != r.Period() { // the slack of the old period may be many new periods
		due = r.Start
	}
	if r.State != Succeeded {
		return due
	}
	return due.Add(period)
}

// Caller is a process that offers to run a job.
type Caller struct {
	Period time.Duration
	// Loops means that the caller can return at any time, so it needs almost no slack.
	Loops bool
}

// Decide returns the due time of a run that starts now. If no run may start, it returns a positive
// time to wait instead. resting reports whether the rest key exists.
func (c Caller) Decide(last Record, resting bool, now time.Time) (due time.Time, wait time.Duration) {
	slack, next := slackOf(c.Period), last.Next(c.Period)
	early, allowed := next.Sub(now), slack
	if c.Loops {
		allowed = min(slack, Min)
	}
	fromFuture := last.Start.Sub(now) > slack
	retry := last.Start.Add(last.Took() + slack).Sub(now)
	switch {
	case last.State == Succeeded && early > allowed && !fromFuture:
		return time.Time{}, early
	case last.State == Succeeded && resting && last.Period() == c.Period:
		return time.Time{}, slack
	case last.State == Failed && c.Loops && retry > 0 && !fromFuture:
		return time.Time{}, slack
	case early > slack || early < -c.Period/2:
		return now, 0
	}
	// Callers that come during a long run cannot set Polled.
	often := c.Loops || last.Polled || last.Took() > c.Period/2
	if early > 0 && last.State == Succeeded && !often {
		return now, 0
	}
	return next, 0
}

// Polls reports whether a caller that may not run now must set Polled in the record. One that has
// barely missed the slack must not, or the due time would stay at that edge.
func (c Caller) Polls(last Record, now time.Time) bool {
	slack := slackOf(c.Period)
	return !c.Loops && !last.Polled && now.Sub(last.Start) > slack && last.Next(c.Period).Sub(now) > 2*slack
}
