package concurrency

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/base/period"
)

// maxErrorText is the number of bytes of an error that the record of a run keeps.
const maxErrorText = 256

// job is a function that runs once per period. Package period describes the rule and the keys.
type job struct {
	period.Caller
	f func(context.Context) error
}

func newJob(every time.Duration, f func(context.Context) error) (job, error) {
	if every < period.Min {
		return job{}, fmt.Errorf("concurrency: the period is %v: it must be at least %v", every, period.Min)
	}
	return job{period.Caller{Period: every.Truncate(time.Millisecond)}, f}, nil
}

// checkJobName returns an error if a job with a name cannot work.
func checkJobName(ctx context.Context, c *client.Client, name string) error {
	queue, err := c.Get(ctx, name+"/", client.WithPrefix(), client.WithLimit(period.CheckedKeys))
	if errors.Is(err, errs.ErrPermissionDenied) {
		return fmt.Errorf("%w: the job needs the keys that begin with %q", err, name)
	}
	if err != nil {
		return err
	}
	return period.CheckName(name, queue.Kvs)
}

// turn is the result of an offer to run a job.
type turn struct {
	ran     bool
	failure error     // the result of the function
	again   time.Time // when to make the next offer, by the local clock; zero for at once
}

// offer runs the job if it is due. k holds its lock, and held ends when the lock is lost.
func (j job) offer(held context.Context, k *ownerKey) (turn, error) {
	last, err := readLastRun(held, k)
	if err != nil {
		return turn{}, causeOr(held, err)
	}
	// A caller that has waited for a long run must not pass for an early caller of the next period.
	waited := last.mod > k.rev && last.Token != k.rev && !last.Polled
	if waited && last.State == period.Succeeded && !j.Loops {
		return turn{}, nil
	}
	due, wait := j.Decide(last.Record, last.resting, last.now)
	if wait == 0 {
		return j.run(held, last, due)
	}
	if j.Polls(last.Record, last.now) {
		last.Polled = true
		err = last.write(held)
	}
	return turn{again: time.Now().Add(wait)}, err
}

// run calls the function, and records its start and its end.
func (j job) run(held context.Context, r *lastRun, due time.Time) (turn, error) {
	s, begin := r.owner.s, time.Now()
	r.Record = period.Record{
		State: period.Started, Holder: s.name, Token: r.owner.rev, PeriodMs: j.Period.Milliseconds(), Due: due, Start: r.now,
	}
	if err := r.write(held); err != nil {
		return turn{}, err
	}
	t := turn{ran: true, failure: j.f(held)}
	if j.Loops && t.failure != nil && held.Err() != nil {
		return t, nil // a recorded failure would make the other processes pause
	}
	r.TookMs = time.Since(begin).Milliseconds()

	// Work that ends during a shutdown is recorded, too.
	ctx, cancel := s.Bind(context.WithoutCancel(held))
	defer cancel(nil)
	defer context.AfterFunc(held, func() { time.AfterFunc(cleanupTime, func() { cancel(context.Cause(held)) }) })()
	var rest []client.Op
	if t.failure == nil {
		r.State, rest = period.Succeeded, r.rest(ctx)
	} else {
		text := t.failure.Error()
		r.State, r.Error = period.Failed, strings.ToValidUTF8(text[:min(len(text), maxErrorText)], "")
	}
	if err := r.write(ctx, rest...); err != nil {
		return t, fmt.Errorf("concurrency: cannot record the end of the run, so it may be repeated: %w", err)
	}
	t.again = begin.Add(r.Next(j.Period).Sub(r.Start))
	return t, nil
}
