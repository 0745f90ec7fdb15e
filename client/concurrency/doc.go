// Package concurrency provides distributed locks, semaphores, leader election, periodic jobs and software transactional
// memory (STM).
//
//	err := concurrency.Lead(ctx, c, "scheduler", "10.0.0.1:8080", func(ctx context.Context) error {
//		return schedule(ctx) // returns when ctx ends, because another process may lead then
//	}, concurrency.WithReport(func(err error) { log.Print(err) }))
//
// [Lead] runs a function while this process leads an election, and [WithLock] runs one under a lock. If the leader
// dies, another one leads 7 to 11 s later; [WithTTL] changes that. [Every] runs a function once per period in one
// of several processes. [OncePer] does that for programs that cron starts.
//
// A holder that is paused or disconnected can lose its lock before it notices. So stop when the context of your
// function ends, and fence your writes with [Holds] or [Token]. [Mutex] describes the guarantees and the keys.
//
// For more control, use these types, which work with any v3 server:
//
//   - A [Session] is a lease that is kept alive. Its locks and leaderships are lost when it ends.
//   - A [Mutex] is a lock with one holder, and an [RWMutex] a lock for readers and writers.
//   - In an [Election], the holder is the leader, which proclaims a value. An [Observer] follows the leaders.
//
// A [Semaphore] has several holders and can have a lock delay. It needs the Lock service of coordd.
//
// [Transact] runs a function on keys as one transaction, without locks. Package recipe has barriers and queues of
// values, and package group has service discovery and shards.
//
// If you migrate from etcd's package concurrency, see [NewSession] for the names that differ.
package concurrency
