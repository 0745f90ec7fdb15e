// Package concurrency provides distributed locks, semaphores, leader election, periodic jobs and software transactional
// memory (STM).
//
// [Lead] runs a function while this process leads an election, and [WithLock] runs one under a lock:
//
//	err := concurrency.Lead(ctx, c, "scheduler", "10.0.0.1:8080", func(ctx context.Context) error {
//		return schedule(ctx) // returns when ctx ends, because another process may lead then
//	}, concurrency.WithReport(func(err error) { log.Print(err) }))
//
// If the process dies, another one leads 7 to 11 s later; [WithTTL] changes that.
//
// [Every] runs a function once per period in one of several processes. [OncePer] does that for
// programs that cron starts.
//
// # Types
//
// A [Session] is a lease that is kept alive. Its locks and leaderships are lost when it ends. A
// [Mutex] is a lock with one holder, and an [RWMutex] a lock for readers and writers. In an
// [Election] the holder is the leader, which proclaims a value. An [Observer] follows the leaders.
// These types work with any v3 server.
//
// A [Semaphore] has several holders and can have a lock delay. It needs the Lock service of coordd.
//
// [Transact] runs a function on keys as one transaction, without locks. Package recipe has barriers
// and queues of values.
//
// # What a lock guarantees
//
// A holder can be paused or disconnected for longer than its lease lives. Another session gets the
// lock then, and no lock service can prevent what the first holder does when it continues. So:
//
//   - Stop when the session is Done, or use the context of [Mutex.WhileHeld], [Lead] or [WithLock].
//     The session ends an eighth of its time to live before the lease could end on the server, by
//     the clock of this process, even if no server answers.
//   - Protect what must never happen twice at the resource itself. For keys of the cluster, make
//     [Mutex.IsOwner] or [Holds] a condition of the transaction. For other resources, send the
//     fencing token along, and have the resource refuse a token that is smaller than the largest it
//     has seen.
//   - If a resource cannot check tokens, [WithLockDelay] gives a lost holder time to stop. That
//     makes an overlap unlikely, not impossible.
//
// # Periodic jobs
//
// [OncePer] has the rules for the rhythm of a job, which the command coordd lock --once-per shares. They have these
// consequences:
//
//   - A run that is over half a period late sets a new rhythm. The next run of cron can be skipped.
//   - The repetition of a failed run does not replace the next run, unless it starts in the last eighth of the
//     period. If it starts in the eighth before that, it delays [Every] by up to an eighth.
//   - If a run outlasts the period, the callers that waited for it skip theirs. With --try, they do not pile up.
//   - If cron fires more often, the job runs once per period on average.
//   - A run soon after a long outage or a restore of the cluster can be skipped.
//   - When summer time begins or ends, a daily job in cron still runs once a day. [Every] keeps 24 hours.
//   - If the clock of a caller is wrong, the job may run when that machine fires, instead of when the others do.
//   - If the clock of the leader jumps, one run can be skipped, or come a quarter of a period after the last.
//   - A changed period counts from the last start.
//
// A job fails at once if its name ends with a slash.
//
// # Keys
//
// All sessions that want a lock or an election named n form a queue. Each writes the owner key n/ +
// the id of its lease in hex, without leading zeros. The key with the lowest create revision
// belongs to the holder, and that revision is its fencing token. Etcd's concurrency package and the
// services Lock and Election use the same keys, so they all exclude each other.
//
// The value of an owner key is empty for an exclusive lock, the proclaimed value for a candidate,
// and lockpb.ModeShared for a reader. Readers do not wait for readers. All others wait for all
// older keys. Package lockpb defines the values of semaphores and lock delays.
//
// The owner keys of n/x are below n/ too, but do not belong to the queue of n. Etcd's clients do
// count them, so do not use n/x where etcd's clients use n. Any other key below n/ counts as an
// owner key, and blocks the queue. A waiter names such a key to [WithReport] after two seconds.
//
// A waiter watches the closest older key that it has to wait for, so one release wakes one waiter.
// It also watches its own key, so it fails as soon as its lease ends. A waiter that gives up
// deletes its key.
//
// # Migrating from etcd's package
//
// Locks and elections have the same keys, so programs can change one by one. These names differ:
//
//	etcd                                  here
//	NewSession(c, WithTTL(10))            NewSession(ctx, c, WithTTL(10*time.Second))
//	Lock again with one session: nil      ErrInUse
//	ErrLockReleased                       ErrNotHeld
//	ErrElectionNotLeader                  ErrNotLeader
//	ErrElectionNoLeader                   ErrNoLeader
//	Election.Rev                          Election.FencingToken
//	Election.Leader: *GetResponse         Leader
//	Election.Observe: a channel           an Observer, which also reports vacancies
//	ResumeElection(s, name, key, rev)     ResumeElection(ctx, s, name, rev)
//	NewSTM(c, f, WithAbortContext(ctx))   Transact(ctx, c, f)
//	recipe.Barrier: Hold, Release         Close, Open
//
// The RWMutex of etcd's recipes has other keys and does not exclude the one here. Change all its
// users at the same time.
//
// # Lost replies
//
// When the reply to a write is lost, the write is repeated. The first request can still arrive at
// any later time, so each request has a condition that makes a late arrival harmless. An owner key
// is only deleted if it has the expected create revision, and only changed if it has the expected
// mod revision.
//
// An owner key is only created if no newer attempt has begun. After a lost reply, the session
// writes the attempt key n.attempts/ + lease id, which ends all earlier attempts. Without
// permission for that key, it uses n/attempts/ + lease id, for which etcd's clients wait. Attempt
// keys exist until the lease ends.
//
// The requests of a Semaphore to the Lock service have the same condition.
//
// When Lock or Campaign fails, the session deletes its owner key. If no server can be reached, it
// tries until it succeeds or the session ends. The next call for the same name waits for that.
//
// # Goroutines and locks
//
// Each session has one goroutine, and another one for each owner key that could not be deleted after
// an error. They end with the session. A waiter of a Mutex or an Election
// has one goroutine, and so does each context of WhileHeld and WhileLeader. A long wait has another one if
// problems are reported. No mutex of this package is held during a call to a server, and no two are held together.
package concurrency
