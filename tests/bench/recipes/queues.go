package main

import (
	"context"
	"time"

	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
)

// hesitation is longer than the time for which a consumer of a Queue waits before it looks at a new value.
const hesitation = 300 * time.Millisecond

func plainQueue(k *kit) queue    { return k.queue }
func priorityQueue(k *kit) queue { return k.priorityQueue }

// backlog passes one value through a queue with n others.
func backlog(of func(*kit) queue) scenario {
	return func(t *trial, n int) func() {
		q := of(t.connect(t))
		t.each(n, 2, func(int) { q.enqueue() })
		return func() {
			q.enqueue()
			q.dequeue()
		}
	}
}

// producers lets n clients add a value with the same priority at the same time.
func producers(t *trial, n int) func() {
	kits := t.kits(n)
	return func() { t.each(n, n, func(i int) { kits[i].priorityQueue.enqueue() }) }
}

// kits connects n clients.
func (t *trial) kits(n int) []*kit {
	all := make([]*kit, n)
	t.each(n, builders, func(i int) { all[i] = t.connect(t) })
	return all
}

// idleConsumers passes one value to n waiting consumers, which have their own clients or share one.
func idleConsumers(ownClients bool) scenario {
	return func(t *trial, n int) func() {
		clients, quiet := 1, pause
		if ownClients {
			clients, quiet = n, hesitation
		}
		kits, producer, taken := t.kits(clients), t.connect(t), make(chan bool, 1)
		for i := range n {
			t.spawn(func() {
				for {
					kits[i%clients].queue.dequeue()
					taken <- true
				}
			})
		}
		pass := func() {
			producer.queue.enqueue()
			receive(t, taken)
			t.settle(quiet)
		}
		for range 8 { // the consumers learn that they are many
			pass()
		}
		return pass
	}
}

// jobQueue is the producer of a trial.
type jobQueue struct {
	t *trial
	*recipe.JobQueue
}

func (t *trial) jobQueue() jobQueue { return jobQueue{t, recipe.NewJobQueue(t.newClient(), name)} }

func (q jobQueue) add(value string) { q.t.check(q.Add(q.t.ctx, value)) }

// work starts a worker, which calls f for each job.
func (q jobQueue) work(f func(value string)) {
	q.t.spawn(func() {
		q.t.check(q.Work(q.t.ctx, func(_ context.Context, job *recipe.Job) error {
			f(job.Value)
			return nil
		}, concurrency.WithTTL(ttl)))
	})
}

// startIdle starts n workers with their own clients, and waits until they are idle.
func (t *trial) startIdle(n int, f func(value string)) {
	t.each(n, builders, func(int) { t.jobQueue().work(f) })
	t.awaitKeys(queuePrefix+"idle/", n)
}

func idleWorkers(t *trial, n int) func() {
	q, done := t.jobQueue(), make(chan bool, 1)
	t.startIdle(n, func(string) { done <- true })
	return func() {
		q.add("job")
		receive(t, done)
		t.settle(pause)
	}
}

// busyWorkers passes a job to the only idle worker. The others never finish theirs.
func busyWorkers(t *trial, n int) func() {
	q, began := t.jobQueue(), make(chan bool, 1)
	f := func(value string) {
		if began <- true; value == "long" {
			<-t.ctx.Done()
		}
	}
	for range n {
		q.add("long")
		q.work(f)
		receive(t, began)
	}
	t.startIdle(1, f)
	return func() {
		q.add("short")
		receive(t, began)
		t.settle(pause)
	}
}

func jobBacklog(t *trial, n int) func() {
	q, next := t.jobQueue(), make(chan bool)
	t.each(n, builders, func(int) { q.add("job") })
	q.work(func(string) {
		select {
		case next <- true:
		case <-t.ctx.Done():
		}
	})
	return func() {
		q.add("job")
		receive(t, next)
	}
}

// burstOfJobs adds n jobs at the same time. They end when all have begun, so each needs a worker.
func burstOfJobs(t *trial, n int) func() {
	q, began, end := t.jobQueue(), make(chan bool, n), make(chan bool, n)
	t.startIdle(n, func(string) {
		began <- true
		select {
		case <-end:
		case <-t.ctx.Done():
		}
	})
	return func() {
		t.each(n, n, func(int) { q.add("job") })
		for range n {
			receive(t, began)
		}
		for range n {
			end <- true
		}
		t.awaitKeys(queuePrefix+"idle/", n)
	}
}
