// Package group provides service discovery and sharding: it lists the live instances of a service, and spreads shards
// over them.
//
//	g := group.New[string](c, "workers", func(err error) { log.Print(err) })
//	err := g.Serve(ctx, "10.0.0.1:8080", 16, func(ctx context.Context, shard int) error {
//		return consume(ctx, shard) // returns when ctx ends, because the shard moves
//	})
//
// An instance is one call of [Group.Join] or [Group.Serve]. It publishes a record, which others read
// with [Group.Instances] and [Group.Watch]. Its identity is its session, so records need not differ.
// After a crash and a quick restart, a process is listed twice until the old session expires.
//
// # Guarantees
//
//   - At each revision, concurrency.Holds is true for at most one function of a shard.
//     concurrency.Token grows with each owner of the shard. A paused process notices a loss too
//     late, so its writes need that fence, as under a lock.
//   - An instance releases a shard only after its function has returned.
//   - In a settled group, all shards run, the numbers of shards of two instances differ by at most
//     one, and no key is written. A group with failing or yielded shards is not settled.
//   - If an instance joins or leaves a settled group, only the shards that it gets or had move.
//
// # Instances that crash
//
// A process in a crash loop leaves an entry at each start. So a new instance first holds a roll call: it waits until
// the 16 instances before it have written their entries again, or have expired. Only then does it get a share, and a
// vote on the count. That takes a moment if they are alive, and otherwise up to a time to live. So a restarted process
// waits for the end of its last session, and a crash loop costs one share. The wait also ends if no instance counts,
// or after twice the time to live.
//
// # Shards that fail
//
// After three errors of a shard in a row, the entry shows that the instance is failing. At the next error, it yields
// its failing shards, if another instance is neither failing nor yielding. So an outage that all instances have moves
// nothing. To yield, it lowers its share for five minutes, and the instances that do not yield divide the difference.
//
// # Changing the number of shards
//
// Shard 3 of 16 has other data than shard 3 of 32, so shards of different counts never run together.
// The count of the most instances applies. In a tie, it is the one that has claims, or else that of
// the oldest instance. The other instances report that, and wait. So about halfway through a
// rollout, all old shards stop, and then the new ones start.
//
// # Keys
//
// A group named n needs the permission to read and write below n.group/. Both kinds of keys have the
// lease of their instance, and keys without a lease are ignored.
//
//	n.group/instances/lease-1f   the entry of an instance: {"shards":16,"record":...}
//	n.group/claims/16/3          the claim of shard 3 of 16; its mod revision is the token
//
// The keys of a group app/workers are below app/, so they block a lock named app.
//
// An instance writes its entry again if somebody changes or deletes it. A claim that is changed or
// deleted is lost. A foreign key with a lease among the claims blocks shards, and is reported after a time to live.
//
// # Design
//
// There is no coordinator. Each instance follows all keys of the group, and computes its own share
// from them. It stops and releases the shards above its share, and claims free ones up to it. An
// outdated view can only cause a needless move, because each write of a claim has conditions. A
// function starts when the view shows its claim. So lost replies and late requests are no special case.
//
// A step handles only the keys that have changed. Shards move in waves of 100, and the next wave stops when the last
// one has been claimed. So the time for which a shard is idle does not grow with the number of shards.
//
// # Goroutines and locks
//
// An instance has one lease, one watch and at most one write in flight, for any number of shards.
// Beside those of its session and cache, one goroutine waits for changes, one takes the steps, and
// one runs each shard. runs.mu is the only lock, and is not held while other code runs.
package group
