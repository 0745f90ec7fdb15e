package locklist

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/protocol/period"
)

// running replaces period.Started in a [Job] whose run holds the lock. Without the lock, it is period.Abandoned.
const running period.State = "running"

// minGrace is the least time by which a job may be late. It covers a restart of its callers, and the steps of cron.
const minGrace = time.Minute

// Job describes the last run of a job that runs once per period.
type Job struct {
	// Name is the name of the job's lock.
	Name []byte `json:"name"`
	period.Record
	NextDue time.Time      `json:"next_due,omitzero"` // zero unless the run has succeeded
	Idle    bool           `json:"idle,omitempty"`    // whether it is due, and does not run
	Problem doctor.Problem `json:"problem,omitzero"`

	// revision is the mod revision of the record.
	revision int64
}

// size returns about the memory of a job.
func (j *Job) size() int {
	return itemBytes + len(j.Name) + len(j.State) + len(j.Holder) + len(j.Error) + len(j.Problem.Text)
}

// readJob returns a job, or nil if there is none.
func (s *ServiceSearch) readJob(ctx context.Context, name string) (*Job, error) {
	resp, err := s.get(ctx, name+period.RecordSuffix)
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	record, err := period.Parse(resp.Kvs[0].Value)
	if err != nil {
		return nil, nil
	}
	j := &Job{
		Name:     []byte(name),
		Record:   record,
		Idle:     record.State != period.Started,
		revision: resp.Kvs[0].ModRevision,
	}
	switch j.State {
	case period.Succeeded:
		j.NextDue = j.Next(j.Period())
		j.Idle = s.Now.After(j.NextDue)
	case period.Started:
		owner, err := s.get(ctx, name+"/", client.WithPrefix(), client.WithKeysOnly(), client.WithLimit(1),
			client.WithRev(resp.Header.GetRevision()), client.WithCreateRevBetween(j.Token, j.Token))
		switch code := CodeOf(err); {
		case code == codes.PermissionDenied, code == codes.OutOfRange: // the state stays unknown
		case err != nil:
			return nil, err
		case len(owner.Kvs) > 0:
			j.State = running
		default:
			j.State = period.Abandoned
			j.Idle = true
			j.Failures++
		}
	}
	j.Problem = j.problem(s.Now)
	return j, nil
}

// problem returns what is wrong with a job. A job keeps failing during its next attempt, so that an alert lasts.
func (j *Job) problem(now time.Time) doctor.Problem {
	grace, age := max(j.Period()/2, minGrace), now.Sub(j.Start)
	allowed, late := j.Period()+grace, time.Duration(0)
	if j.LimitMs > 0 {
		allowed = time.Duration(j.LimitMs)*time.Millisecond + minGrace
	}
	switch j.State {
	case period.Succeeded:
		late = min(now.Sub(j.NextDue), age-j.Took()) // a run can take longer than the period
	case running:
		if !j.LastSuccess.IsZero() && now.Sub(j.LastSuccess) > j.Period()+2*allowed { // each run may have been stopped
			late = now.Sub(j.LastSuccess) - j.Period()
		}
	case period.Stopped:
		late = now.Sub(cmp.Or(j.LastSuccess, j.Start)) - j.Period()
	}
	success := "No success is recorded."
	if !j.LastSuccess.IsZero() {
		success = "The last success was " + doctor.Span(now.Sub(j.LastSuccess)) + " ago."
	}
	describe := func(check, format string, args ...any) doctor.Problem {
		return doctor.Problem{Check: check, Text: keytext.Printable(fmt.Sprintf(format, args...)) + ". " + success}
	}
	switch {
	case (j.State == running || j.State == period.Started) && age > allowed:
		return describe(doctor.JobOverdue, "A run has not ended after %s, and blocks the next one", doctor.Span(age))
	case j.State == period.Abandoned:
		return describe(doctor.JobFails, "The last run has lost its lock. Failures in a row: %d", j.Failures)
	case j.State == period.Failed:
		return describe(doctor.JobFails, "The last run has failed: %.300s. Failures in a row: %d", j.Error, j.Failures)
	case j.Failures > 0:
		return describe(doctor.JobFails, "Failures in a row before this run: %d", j.Failures)
	case late > grace:
		return describe(doctor.JobOverdue, "A run has been due for %s", doctor.Span(late))
	}
	return doctor.Problem{}
}

// Forget deletes the record of a job that is idle. It is due anyway, so a mistake repeats no successful run.
func (s *ServiceSearch) Forget(ctx context.Context, name string) error {
	key := name + period.RecordSuffix
	job, err := s.readJob(ctx, name)
	switch {
	case err != nil:
		return err
	case job == nil:
		return errors.New("no job has this name: see coordd locks")
	case job.State == period.Succeeded && !job.Idle:
		return fmt.Errorf("the job is not due yet, so a remaining caller would run it early: if none is left, run %s; %s",
			keytext.Command("coordd", "del", "--", key), keytext.Command("coordd", "del", "--", name+period.RestSuffix))
	case !job.Idle:
		return errors.New("the job is running: stop its callers first")
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	resp, err := s.Client.Txn(ctx).If(client.ModRevision(key).Equal(job.revision)).Then(client.OpDelete(key)).Commit()
	if err == nil && !resp.Succeeded {
		return errors.New("the job has just been used: stop its callers first")
	}
	return err
}
