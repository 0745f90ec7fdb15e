// Package schedule runs background jobs one after another, in the order in which they were added. It is for work that
// must keep its order but must not delay the caller, such as deleting files.
//
// This package is not a supported API: programs should use client or embed.
//
// The queue is bounded. A caller that may wait uses [Queue.Add], and one that must not uses
// [Queue.TryAdd]. [Queue.Run] runs the jobs on the goroutine of its caller. The package has no lock
// and starts no goroutine.
//
// A panic of a job ends the process, as on any goroutine.
package schedule

import (
	"context"
	"errors"
)

// ErrStopped is returned for a job that is added after Run has returned.
var ErrStopped = errors.New("schedule: the queue has stopped")

// Job does one piece of work. A long job should return early when ctx ends.
type Job func(ctx context.Context)

// Queue is a bounded queue of jobs. Any goroutine may add jobs.
type Queue struct {
	jobs    chan Job
	stopped chan struct{} // closed when Run has returned
}

// New returns a queue that holds up to capacity jobs besides the running one.
func New(capacity int) *Queue {
	return &Queue{jobs: make(chan Job, capacity), stopped: make(chan struct{})}
}

// Add adds a job. If the queue is full, it waits until there is room, Run has returned, or ctx
// ends. The error is ErrStopped or that of ctx. Jobs that have not started when Run returns are
// dropped.
func (q *Queue) Add(ctx context.Context, j Job) error {
	select {
	case q.jobs <- j:
		return nil
	case <-q.stopped:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TryAdd adds a job unless the queue is full, and reports whether it did.
func (q *Queue) TryAdd(j Job) bool {
	select {
	case q.jobs <- j:
		return true
	default:
		return false
	}
}

// Run runs the jobs until ctx ends and the running job has returned. It must be called only once.
// It always returns nil.
func (q *Queue) Run(ctx context.Context) error {
	defer close(q.stopped)
	for ctx.Err() == nil {
		select {
		case j := <-q.jobs:
			j(ctx)
		case <-ctx.Done():
		}
	}
	return nil
}
