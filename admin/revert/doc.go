// Package revert rolls keys back to their values at an earlier time, by new writes through the client API.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// The old state is the keys at a revision of the cluster or of a [Snapshot], or the keys of a dump. [Prepare]
// compares it with the current keys, and returns a [Plan] with one change for each key whose value or lease
// differs. The base is the revision that the user has seen in a preview. A conflict is a key that differs from
// the old state, and was put or deleted after the base. An undo is a revert of only the keys that one
// revision has changed, with that revision as its base.
//
// # Invariants
//
//   - A conflict is never written. Each transaction compares the mod revisions of its keys with those
//     in the plan.
//   - A missing key has no mod revision, so a compare cannot show that it was created and deleted again.
//     A watch collects the changes after the base, and is read before each transaction. It can only
//     miss a key that is both created and deleted since the previous response of the cluster.
//   - After an unknown outcome, the keys are read, and only unchanged ones are sent again. The compares
//     let at most one of the two transactions succeed.
//   - A revert stores nothing in the cluster except the keys. To continue one, prepare it again with the
//     same base. The keys that it has written equal the old state, so they are no conflicts.
//   - With [Request.OnlyMissing], a plan has only changes of missing keys, so the compares protect every key that
//     exists. That needs no history from before the preview.
//   - A snapshot has the full names of keys. It is read in the namespace of the client. If a proxy may hide
//     a namespace, the snapshot is read only if a key shows that the proxy has none.
//   - A key that has or had a lease is left as it is, unless the request includes such keys, because any of them may
//     be a lock. The exception is a permanent value that a TTL has replaced.
//   - A key is attached to its old lease. If that has ended, the key is left as it is.
//   - A key of a lock or an election is left as it is, unless the request includes these, too. Its session
//     would not learn of the write. It would block the queue with a restored key, or continue to work
//     without a deleted one. The same holds for a key with a lease and no data, which may be the claim of a
//     job, a shard or a leasing key. A key counts as such if its old or its current version does.
//
// A revert is not atomic: clients see its transactions one by one.
//
// # Memory
//
// A plan contains the old values, so a compaction after Prepare does not take them away. A large plan
// is in a temporary file. The ids of the leases, and the names of the keys that have changed after the
// base, stay in memory. So do the names of the keys of an undo. The comparison also keeps a backlog of differences,
// whose leases it checks together.
package revert
