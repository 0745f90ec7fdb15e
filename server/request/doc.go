// Package request takes the requests of a member through Raft: it admits and proposes writes, returns their results to
// the callers, and makes reads linearizable.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Proposer] replicates writes, and [ChangeLog] changes of the members. The following sections describe both.
//   - [ReadIndexer] makes local reads linearizable (readindex.go).
//   - [CostLimiter] refuses or queues costly writes before they are proposed (cost.go).
//   - [FutureRevisions] notices clients whose revisions are far ahead of the cluster (future.go).
//   - [WallClock] is the time with which a leader dates writes and the archive (wallclock.go).
//
// # Proposals
//
// A [Proposer] assigns an id to a request, encodes it and passes it to Raft. The caller waits for that id in package
// wait. The apply loop of every member applies the committed entry, and that of the proposing member also returns the
// result. A [ChangeLog] does the same for changes of the members.
//
// # Terms
//
// A proposal is one attempt to get a request into the log. Raft binds it to the term in which it accepts it. A proposal
// is lost if this member has applied an entry of a newer term, but not the proposal. Package raftnode explains why it
// can never be applied after that. A lull is a time in which a request waits only for its result and its context.
// It ends with a new term, a snapshot, a withdrawal or the stop, and after an eighth of the timeout at the latest.
//
// # Invariants
//
//   - A request is applied at most once. It is proposed again, with the same id, only if its proposal is lost. So after
//     the loss of a member, only the callers of that member do not know the outcome of their writes.
//   - A request is not proposed again if an installed snapshot may contain its effect. It fails as after a timeout.
//   - A request that is refused for its size, for an overload or by a withdrawn member is never applied. After a
//     timeout, a stop or the end of the caller's context, it may still be applied.
//
// # Goroutines and locks
//
// Each request runs on the goroutine of its caller. One goroutine runs [Proposer.RunLulls], so that requests with a
// timely result need no timer. Only the apply loop calls [Proposer.Reached] and [Proposer.Skipped], which publish its
// progress through an atomic pointer. A Proposer has no mutex.
package request
