// Package recipe provides barriers and queues, built from keys, transactions and watches.
//
// A [JobQueue] passes jobs to workers. If a worker dies, another one gets its job, so no job is
// lost. [JobQueue.Serve] retries a job that fails, and sets it aside after a limit. A [Queue]
// passes values from producers to consumers, the oldest first, and each value to one
// consumer. A value is lost if its consumer dies. A [PriorityQueue] passes the value with the
// smallest priority number first.
//
// A [Barrier] blocks all waiters until it is opened. A [DoubleBarrier] makes a number of sessions
// start together and end together.
//
// # Keys
//
// A Barrier is closed while its key exists. A DoubleBarrier named b has a key b/waiters/ + lease id
// in hex for each session, attached to the lease, and the key b/ready from when all have entered
// until all have left. A Queue named q has a key q/ + random number for each value, ordered by
// create revision. A PriorityQueue has keys q/ + priority with 5 digits + / + sequence number with
// 16 digits, in the order of keys. Sequence numbers grow in random steps.
//
// A JobQueue named q has a key q/jobs/ + id for each job. The id is a revision from before the job
// was added, with 16 hex digits, and a random number. So the order of keys is that of the calls of
// Add, unless they overlap. While a worker has the job, there is a key q/claims/ + id, attached to
// the lease of the worker. The version of the key q/runs/ + id is the number of claims. An idle worker
// has a key q/idle/worker- + random number, also attached to its lease.
//
// After a lost reply, closing a Barrier also writes the key + ".attempts", which stays, and entering
// a DoubleBarrier writes b/attempts/ + lease id. They prevent that an earlier request takes effect
// when it arrives late.
//
// All keys below q/ belong to the queue q. So do not use q/x as the name of another queue.
//
// # Failed jobs
//
// When a job fails in Serve, one transaction records that, in one of two ways:
//
//   - It pauses the job. The claim gets the error as its value, and a TTL in place of the worker's lease. The job's
//     key is written again with the same value, so its version is 1 + the number of failures.
//   - It sets the job aside. It deletes the three keys of the job, and writes q/aside/ + id, with a line of JSON for the
//     error and the attempts, followed by the job's value. Retry moves the job back in one transaction.
//
// So the cluster times each pause, and no worker waits or reads a clock. To Work, also in release 0.9.0, a paused job
// is a claimed job, and finishing it leaves no key behind.
//
// No job is lost: at each revision, an unfinished job is below either q/jobs/ or q/aside/, until somebody drops it. A
// transaction that a quota refuses changes nothing. The worker then tries one that needs less room, and at last
// releases its claim.
//
// No failure counts twice, and no job is set aside twice for it: each of these transactions requires the mod revision
// with which the claim was created, and changes or deletes the claim. So a repeated or late request has no effect, nor
// has that of a worker that has lost its claim. Likewise, Retry and Drop require the mod revision of the key below
// q/aside/.
//
// # Idle workers
//
// The idle workers of a JobQueue form a line, in the order of the create revisions of their keys. Only the first one
// watches the jobs. Each other one watches the key ahead of it, and its own. So a job wakes the first worker, whose
// claim wakes the second. A worker that finds a backlog wakes more workers, by deleting their keys.
//
// The line only saves work: any worker may claim any free job. Workers that have no idle key watch the jobs
// themselves. That applies to those whose key a quota or a permission prevents.
//
// The first workers may be dead or hang. So each idle worker also looks for jobs at random times. Such a poll happens
// about once a second in the whole line. If it finds a job, it also removes the first workers from the line.
// So another worker finds the job within 20 s, and usually within a few.
//
// # Errors
//
// Writes with an unknown outcome are repeated where that is safe. Enqueue and Add are not repeated:
// after client.ErrUnknownOutcome, the value may or may not be in the queue. Dequeue returns that
// error together with the value that it may or may not have removed.
//
// Any number of goroutines may call the methods of this package. A waiting method returns the cause of its context. It
// may have up to three goroutines, which end before it returns. Calls of Dequeue with the same client and queue take
// turns. The only lock guards the list of those queues.
package recipe
