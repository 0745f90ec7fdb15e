// Package lease holds the replicated table of leases, each with its TTL and its keys, and computes when leases are due
// to expire. When a lease ends, its keys are deleted.
//
// This package is not a supported API: programs should use client or embed.
//
// # Two parts
//
// [Table] is the replicated part: the leases that exist, their TTL, their remaining time at the last
// checkpoint, and the keys that are attached. Only the apply loop changes it, and it never reads a
// clock, so it is the same on every member.
//
// [Expirer] is private to the leader: it estimates when each lease ends, by the clock that it is
// given. It changes no lease. It names the leases whose time is over, and the server proposes to
// revoke them. Only the applied revoke deletes keys. On other members the Expirer is empty.
//
// Each change of the Table returns a [Change], which the server passes to the Expirer.
//
// # Identity
//
// A lease ID is any int64 except 0. Negative IDs are valid, and are stored, recovered and ordered as
// the same number. In the backend's bucket "lease" the key is the ID as 8 bytes big endian (two's
// complement), and the value is a leasepb.Lease. The attached keys are not stored there. They are
// recovered from the lease field of the live rows when the store is opened.
//
// A lease may have a name for people, and may be implicit: a put with a TTL has created it, and it
// ends with its last key ([Details]). Until the leader has applied that, it may still renew the lease.
//
// # Promises about time
//
// T is the granted TTL, and E is the extension that the server passes to [Expirer.Promote].
//
//   - Never early: no leader names a lease as expired before T has passed since the lease was
//     granted, or since its last acknowledged renewal. This holds across changes of the leader, if the
//     server does three things. It acknowledges a renewal with Reset set only after the checkpoint that
//     clears the remaining time has been applied (see [Renewal]). It proposes a revoke with the
//     Term of its [Batch], so that apply refuses it when another leader has taken over. And it keeps
//     revokes and checkpoints from a later lease with the same ID ([Expirer.Revoking], [Expirer.Current]).
//   - Late, under one leader: at most [PollInterval] plus the time that the revoke takes in the log.
//     It takes longer only if more leases end than the log can take, see below.
//   - Late, across changes of the leader: each change adds at most E, the step below, and the time
//     without a leader. For example, a lease of 600 s that is 300 s old has about 300 s left after
//     three changes, and at most 3·(60 s + E) more than that.
//
// A new leader reads a large table in parts, and each lease when it is first asked for. The time of
// a lease counts from then. That adds about 1 s for 500,000 leases, and up to 1 s more for implicit
// ones.
//
// # Backlogs
//
// Implicit leases and granted ones wait in separate backlogs, so no session waits for keys with a
// TTL. Within a backlog, owners take turns lease by lease. An owner's leases with an owner key of a
// lock have turns of their own, and so have those that were renewed under this leader.
//
// One entry ends a batch of leases ([Duties.Expire]). A batch is full at [maxWeight] keys, but the
// keys of a lease always end together. Each backlog has at most [maxBatches] under way. Below format
// level 5, each lease needs an entry, and at most [revokeRate] granted ones end each second.
//
// # Checkpoints
//
// The leader writes the remaining time of a lease to the log now and then, so that the next leader
// can continue from there. A lease is checkpointed when its remaining time has dropped by one step
// below the value in the log, which is T at first. One step is a tenth of T, but at least 10 s.
//
// A lease that was renewed under this leader waits longer for its first checkpoint: two fifths of T,
// and at least 10 s. Clients renew after a third of T, so leases that are kept alive cost no log
// entries at all. For them the step in the promise above is two fifths of T.
//
// Leases with T below 20 s are not checkpointed. A batch has at most [maxCheckpoints] leases. Before
// a planned change of the leader, the server writes down what these rules leave out, as far as its
// time permits ([Expirer.Settle]).
//
// # Locks and goroutines
//
// The Table is split into shards by ID. The RWMutex of a shard guards its map and the entries in it.
// It is held for no longer than it takes to copy the keys of one lease. One mutex guards all of the
// Expirer. A renewal holds it for one map lookup, because the queues are sorted lazily. Lock order:
// Expirer, then a shard.
//
// The package starts no goroutine. The server runs [Expirer.Run], which ends with its context.
package lease
