package recipe

// This file pauses the jobs that fail, and sets them aside.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/protocol/jobkeys"
)

// limitPause is the time for which a worker of Serve waits after a quota or another limit has refused a request.
const limitPause = 5 * time.Second

// RetryPolicy says how [JobQueue.Serve] treats a job that fails. With the defaults, a job is set aside after almost two
// hours, so a shorter outage of a service that all jobs need sets none aside.
type RetryPolicy struct {
	// Attempts is the number of failures after which a job is set aside. The default is 20.
	Attempts int64
	// Pause is the pause after the first failure. It doubles with each failure, up to MaxPause. The defaults are 1 s and
	// 10 min. A pause is a TTL, so it is rounded up to seconds, and can last somewhat longer.
	Pause, MaxPause time.Duration
	// Report is called for each failure, and each time that a quota stops the worker. It must return soon. The default
	// is a warning for the logger of [client.WithLogger], if the client has one.
	Report func(error)
}

// pause returns the pause after a number of failures.
func (p *RetryPolicy) pause(failures int64) time.Duration {
	d := min(p.Pause, p.MaxPause)
	for ; failures > 1 && d < p.MaxPause; failures-- {
		d += min(d, p.MaxPause-d)
	}
	return d
}

// Serve is like [JobQueue.Work], but continues when a job fails. A job fails if f returns an error or panics, or if the
// cluster refuses the operations of [Job.Then]. Serve reports the failure, and the job pauses while the workers run other
// jobs. After the last attempt, Serve sets the job aside, into the dead-letter queue of [JobQueue.Aside].
//
// A run that ends after ctx has ended, or after the job was lost, is no failure. Neither is a crash of the process: if a
// job can cause one, let f return an error when [Job.Runs] is far above [Job.Failures].
//
// While a quota or the alarm NOSPACE refuses its writes, Serve reports that and waits. All jobs stay in the queue, and
// a failure that cannot be stored does not count.
func (q *JobQueue) Serve(
	ctx context.Context, policy RetryPolicy, f func(ctx context.Context, job *Job) error, opts ...concurrency.SessionOption,
) error {
	if policy.Attempts < 0 || policy.Pause < 0 || policy.MaxPause < 0 {
		return errors.New("recipe: the retry policy has a negative value: use 0 for the default")
	}
	policy.Attempts = cmp.Or(policy.Attempts, 20)
	policy.Pause = cmp.Or(policy.Pause, time.Second)
	policy.MaxPause = cmp.Or(policy.MaxPause, max(policy.Pause, 10*time.Minute))
	if policy.Report == nil {
		policy.Report = func(err error) { q.c.Logger().Warn("a job queue has a problem", zap.String("problem", err.Error())) }
	}
	return q.work(ctx, func(ctx context.Context, job *Job) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
		}()
		return f(ctx, job)
	}, &policy, opts)
}

// fail records and reports a failure of the job. After an error, the session may still have the claim.
func (j *Job) fail(s *concurrency.Session, policy *RetryPolicy, cause error) error {
	ctx, cancel := context.WithTimeout(s.Context(), s.TTL())
	defer cancel()
	failure := jobkeys.Failure{Attempts: j.Failures + 1, Error: cause.Error()}
	outcome, err := j.record(ctx, policy, failure)
	if err != nil {
		outcome = fmt.Sprintf("may not count (%v)", err)
	}
	policy.Report(fmt.Errorf("recipe: attempt %d of job %q has failed, and %s: %w", failure.Attempts, j.q.jobs+j.ID, outcome, cause))
	if err != nil && ctx.Err() != nil { // no server has answered, so another session must continue
		return fmt.Errorf("%w: %w", concurrency.ErrLost, err)
	}
	return err
}

// record stores a failure, and returns what has become of the job. If the cluster refuses a write, record tries a
// smaller one, because a job without a pause would stay ahead of all others.
func (j *Job) record(ctx context.Context, policy *RetryPolicy, failure jobkeys.Failure) (outcome string, err error) {
	refused := func(err error) bool { return err != nil && ctx.Err() == nil && !mayPass(ctx, err) }
	pause := policy.pause(failure.Attempts)
	outcome = fmt.Sprintf("the job pauses for %v", pause)
	if failure.Attempts >= policy.Attempts {
		if err = j.setAside(ctx, failure); !refused(err) {
			return "the job is set aside", err
		}
		outcome += fmt.Sprintf(", because it cannot be set aside (%v)", err)
	}
	count := client.OpPut(j.q.jobs+j.ID, "", client.WithIgnoreValue())
	if err = j.pause(ctx, pause, failure, count); refused(err) {
		outcome = fmt.Sprintf("does not count (%v), but %s", err, outcome)
		err = j.pause(ctx, pause, failure)
	}
	return outcome, err
}

// setAside moves the job out of the queue.
func (j *Job) setAside(ctx context.Context, failure jobkeys.Failure) error {
	move := append(j.removal(), client.OpPut(j.q.aside+j.ID, failure.Line()+j.Value))
	err := j.change(ctx, move...)
	// A quota does not count the deletions of the same transaction, so a queue that is full must first free a key.
	if errors.Is(err, errs.ErrPrefixQuota) && j.change(ctx, client.OpDelete(j.q.runs+j.ID)) == nil {
		return j.change(ctx, move...)
	}
	return err
}

// pause lets the claim expire after d, and runs other operations in the same transaction.
func (j *Job) pause(ctx context.Context, d time.Duration, failure jobkeys.Failure, ops ...client.Op) error {
	put := func(expiry client.PutOption) error {
		return j.change(ctx, append(ops, client.OpPut(j.q.claims+j.ID, failure.Line(), expiry))...)
	}
	// Unlike a granted lease, a TTL does not count towards the user's limit of leases.
	if err := put(client.WithTTL(d)); !errors.Is(err, errs.ErrPutTTLUnsupported) {
		return err
	}
	lease, err := j.q.c.Grant(ctx, int64((d-1)/time.Second)+1)
	if err != nil {
		return err
	}
	return put(client.WithLease(client.LeaseID(lease.ID)))
}

// change runs operations if the worker still has the job, and nobody has deleted it. Otherwise it returns ErrLost.
func (j *Job) change(ctx context.Context, ops ...client.Op) error {
	r, repeated, err := j.q.commit(ctx, []client.Cmp{j.IsOwner(), client.KeyExists(j.q.jobs + j.ID)}, ops)
	if err != nil || r.Succeeded || repeated { // the request with the lost reply has changed the claim
		return err
	}
	return concurrency.ErrLost
}
