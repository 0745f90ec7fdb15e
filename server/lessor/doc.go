// Package lessor manages the leases of a running member: it grants, renews, revokes and expires them.
//
// This package is not a supported API: programs should use client or embed.
//
// Every member has a copy of the table of leases ([lease.Table]), which changes through the log. Only
// the leader knows when leases end ([lease.Expirer]). A [Lessor] connects both to the member, which it
// knows as a [Member].
//
// # Renewals
//
// A renewal changes nothing but a deadline of the leader. So it does not go through the log, and it
// does not wait for entries that are being applied:
//
//   - A lease that an entry of the log revokes is not renewed, even if that entry is not applied yet.
//     The leader notes such leases when it appends the entry (unapplied).
//   - A majority must have confirmed the leader not long ago (leadership). The next leader may be
//     elected at any time after that, and does not know the renewal. So it extends every lease, and
//     keeps revokes from its log until the confirmation has lapsed ([Lessor.Deferred]). After a
//     transfer of leadership, revokes do not wait. So a leader that has attempted one asks the
//     majority each time.
//
// Two kinds of renewals take longer. If the log has less time left for the lease than the client is
// about to be told, a checkpoint must be applied first. And whoever asks for an expired lease is
// answered when the revoke is applied, so that the client finds the keys deleted.
//
// Other members send the renewals of their clients to the leader, many in one call. No renewal waits
// for a slow one: the leader answers the first call at once and marks those that take longer. The
// member asks for them again in a second call, which waits (forward.go). For an expired lease the
// member waits for the revoke itself. It asks the leader again from time to time, since the lease may
// live on.
//
// A question for the remaining TTL always needs a new confirmation, because the next leader grants and
// renews leases at once.
//
// # Expiry
//
// The leader proposes to revoke leases whose time is over. The proposals carry its term, and apply
// refuses them when a newer leader has written to the log (expire.go). From format level 5, one entry
// ends many leases. If the disk has no room for its tombstones, each half is tried by itself.
//
// A lease may end, and a client may grant its id again, while an expiry or a checkpoint is on its way.
// So the leader checks these where their place in the log is final ([Lessor.Screen]). It keeps an id only
// if the expirer still asks for it, and no unapplied entry may replace the lease. A lease that remains is
// handed out again. The log has only the result, so members of all releases and format levels agree.
//
// Few batches of checkpoints are under way at a time, so writes of clients get their turn.
//
// # Goroutines
//
// All are started by [Lessor.Run] and have ended when it returns: one for the expirer, two that send
// renewals to the leader, and one for each expiry or checkpoint whose result is awaited.
//
// # Locks
//
// The mutexes of unapplied, of ends and of each lane guard a few assignments. No other lock is taken
// while one of them is held. The mutex of the Expirer may be held while a checkpoint is proposed.
// The drive loop of Raft takes it for entries that expire or checkpoint leases.
package lessor
