package recipe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/protocol/jobkeys"
)

// JobQueue passes jobs to workers. A single worker gets the oldest job, and several workers get some
// of the oldest. A job stays in the queue until a worker has finished it. If the worker dies, another
// one gets the job.
//
// A job has two more keys while it runs or pauses, so under a quota, producers must leave room for them. The key of an
// idle worker gives way to the operations of [Job.Then], and to the jobs of producers that may write below
// name + "/idle/".
type JobQueue struct {
	c                                       *client.Client
	prefix, jobs, claims, runs, aside, idle string
}

// NewJobQueue returns the job queue with a name.
func NewJobQueue(c *client.Client, name string) *JobQueue {
	return &JobQueue{
		c:      c,
		prefix: name + "/",
		jobs:   name + jobkeys.Jobs,
		claims: name + jobkeys.Claims,
		runs:   name + jobkeys.Runs,
		aside:  name + jobkeys.Aside,
		idle:   name + jobkeys.Idle,
	}
}

// Add appends a job. After client.ErrUnknownOutcome, the job may or may not be in the queue. If the
// program adds it again, it may run twice.
func (q *JobQueue) Add(ctx context.Context, value string) error {
	// The revision of a read puts the key after those of all jobs that were added before.
	r, err := q.c.Get(ctx, q.jobs, client.WithCountOnly())
	if err != nil {
		return causeOr(ctx, err)
	}
	key := q.jobs + jobkeys.ID(r.Header.Revision, rand.Uint64())
	err = q.beforeIdleKeys(ctx, func() error {
		_, err := q.c.Put(ctx, key, value)
		return err
	})
	if err != nil {
		return causeOr(ctx, err)
	}
	return nil
}

// Work waits for jobs, and calls f for one job at a time. If f returns nil, the job is finished, and
// Work removes it from the queue. If f returns an error, the job is free for other workers, and Work
// returns the error. So a job that always fails ends all workers. Most programs should use [JobQueue.Serve].
//
// The context of f ends with ctx, or when the job is lost because this worker could not reach the
// cluster for too long. Then another worker gets the job. f must return soon, and Work ignores its
// result and continues with other jobs. If the process dies, another worker gets the job after the
// time to live of the session, see [concurrency.WithTTL].
//
// So a job can run more than once, and must tolerate that. Operations of [Job.Then] take effect
// exactly once.
//
// If no server can be reached, Work tries until ctx ends. It returns the cause of ctx, the error of
// f, or an error that another attempt cannot change, such as a missing permission. To run several
// jobs at a time, call Work in several goroutines. [client.Client.Drain] ends Work as ctx does, with
// an error that wraps client.ErrClosed.
func (q *JobQueue) Work(ctx context.Context, f func(ctx context.Context, job *Job) error, opts ...concurrency.SessionOption) error {
	return q.work(ctx, f, nil, opts)
}

// work is Serve, or Work if policy is nil.
func (q *JobQueue) work(ctx context.Context, f func(context.Context, *Job) error, policy *RetryPolicy, opts []concurrency.SessionOption) error {
	ctx, done := attempt.Track(ctx, q.c, concurrency.ErrSessionClosed)
	defer done()
	for n := 0; ; n++ {
		finished, again, err := q.workSession(ctx, f, policy, opts)
		if policy != nil && attempt.AtLimit(err) {
			policy.Report(fmt.Errorf("recipe: a worker of the queue %q waits, and tries again: %w", q.prefix, err))
			again = clock.Sleep(ctx, limitPause) == nil
			err = attempt.EndCause(ctx, err)
		}
		if !again {
			return err
		}
		if finished {
			n = 0
		}
		if retries.Wait(ctx, n) != nil {
			return attempt.EndCause(ctx, err)
		}
	}
}

// workSession runs jobs in a session of its own until an error. It reports whether it has finished a
// job, and whether another session can continue.
func (q *JobQueue) workSession(
	ctx context.Context, f func(context.Context, *Job) error, policy *RetryPolicy, opts []concurrency.SessionOption,
) (finished, again bool, err error) {
	s, err := concurrency.NewSession(ctx, q.c, opts...)
	if err != nil {
		return false, mayPass(ctx, err), attempt.EndCause(ctx, err)
	}
	defer attempt.End(ctx, s) // also frees a job that a request with an unknown outcome may have claimed
	bound, stop := s.Bind(ctx)
	defer stop(nil)
	w := newWorker(q, s)
	for {
		job, err := w.take(bound)
		if err != nil {
			return finished, mayPass(ctx, causeOr(bound, err)), attempt.EndCause(ctx, err)
		}
		err = f(bound, job)
		if s.Err() != nil { // the job is lost
			return finished, ctx.Err() == nil, context.Cause(ctx)
		}
		switch {
		case err != nil && policy == nil, errors.Is(context.Cause(ctx), client.ErrClosed): // after Drain, nil does not mean done
			return finished, false, attempt.Interrupted(ctx, err)
		case err != nil && ctx.Err() != nil: // a shutdown is no failure
			return finished, false, context.Cause(ctx)
		case err != nil:
			err = job.fail(s, policy, err)
		default:
			err = job.finish(s)
			if err != nil && policy != nil && ctx.Err() == nil && !mayPass(ctx, err) {
				err = job.fail(s, policy, fmt.Errorf("cannot finish the job: %w", err))
			}
		}
		if err != nil {
			return finished, mayPass(ctx, err), err
		}
		finished = true
	}
}

// mayPass reports whether another session may succeed after an error.
func mayPass(ctx context.Context, err error) bool {
	return ctx.Err() == nil && (attempt.MayPass(err) || errors.Is(err, errs.ErrLeaseNotFound) ||
		errors.Is(err, concurrency.ErrSessionExpired) || errors.Is(err, concurrency.ErrLost))
}

// Job is a job that a worker has claimed. Only the function that Work or Serve has called may use it.
type Job struct {
	// ID is the id that reports and the CLI show.
	ID    string
	Value string
	// Runs is the number of times that workers have claimed the job, including this one. It also
	// counts the runs that ended with a shutdown, a crash or a lost claim.
	Runs int64
	// Failures is the number of earlier runs that have failed in [JobQueue.Serve].
	Failures int64

	q     *JobQueue
	token int64 // create revision of the claim
	then  []client.Op
}

// Then adds operations to the transaction that removes the job from the queue. They take effect if
// the function of the worker returns nil and the job is not lost. So they take effect exactly once, even
// if the job runs more than once.
func (j *Job) Then(ops ...client.Op) { j.then = append(j.then, ops...) }

// IsOwner returns the condition that the worker has not lost the job, for transactions.
func (j *Job) IsOwner() client.Cmp {
	return client.ModRevision(j.q.claims + j.ID).Equal(j.token)
}

// FencingToken returns a number that grows each time a worker claims the job. A resource that the
// job changes should refuse a token that is smaller than the largest it has seen for this job.
func (j *Job) FencingToken() int64 { return j.token }

// finish removes the job, also if the context of Work has ended. It returns ErrLost if another
// worker may have the job.
func (j *Job) finish(s *concurrency.Session) error {
	ctx, cancel := context.WithTimeout(s.Context(), s.TTL())
	defer cancel()
	ops := append(j.removal(), j.then...)
	r, repeated, err := j.q.commit(ctx, []client.Cmp{j.IsOwner()}, ops, client.OpGet(j.q.jobs+j.ID, client.WithKeysOnly()))
	if err != nil {
		return err
	}
	// If the job has gone after a lost reply, an earlier request has removed it, or another worker.
	if r.Succeeded || repeated && r.Responses[0].GetResponseRange().Count == 0 {
		return nil
	}
	return fmt.Errorf("%w: job %q", concurrency.ErrLost, j.q.jobs+j.ID)
}

// removal returns the operations that delete the keys of the job.
func (j *Job) removal() []client.Op {
	return []client.Op{client.OpDelete(j.q.jobs + j.ID), client.OpDelete(j.q.claims + j.ID), client.OpDelete(j.q.runs + j.ID)}
}

// commit sends a transaction until its outcome is known, and reports whether a reply was lost.
func (q *JobQueue) commit(
	ctx context.Context, conditions []client.Cmp, then []client.Op, otherwise ...client.Op,
) (_ *rpcpb.TxnResponse, repeated bool, _ error) {
	r, repeated, err := attempt.Repeat(ctx, func() (r *rpcpb.TxnResponse, err error) {
		err = q.beforeIdleKeys(ctx, func() (err error) {
			r, err = q.c.Txn(ctx).If(conditions...).Then(then...).Else(otherwise...).Commit()
			return err
		})
		return r, err
	})
	if err != nil {
		return nil, repeated, causeOr(ctx, err)
	}
	return r, repeated, nil
}
