// Package history checks what clients observed: whether their requests were linearizable, and
// whether watches received all events, once and in order.
//
// # Requests
//
// The keys are divided into groups of [GroupKeys]. A [Request] uses the keys of one group. It is a
// transaction of reads, puts and deletes, with or without a condition, or a single one of these
// steps. No two puts write the same value, so a value identifies the request that wrote it. An
// [Output] is the answer that the client received. Requests and outputs are stored in
// porcupine.Operation, with the times of the call and the return.
//
// # The model
//
// [Model] is the sequential specification of one group. Its state consists of three cells and the
// newest revision of the group. A request is only legal if it reads the current state. If it
// writes, its revision must be greater than the last one. Otherwise its revision must not be less.
// Groups share only the revision counter, so each group is checked by itself. Revisions permit few
// orders, so histories of thousands of requests take a moment.
//
// # Requests with unknown outcome
//
// A request that failed may have been applied, may be applied later, or never. [Resolve] decides
// this with the events of a watch after the end of the run. A value that was written at some
// revision was applied there. If a value was never written, its request is removed. Resolve chooses
// a possible outcome, so a history that passes is linearizable. A history that does not pass shows
// an error of the store or of the watch. Deletes without an answer may remain undecided. They may
// take effect at any time after their call.
//
// # Watches
//
// [CheckEvents] compares the events of a watch from the first revision on with the history. All
// revisions must be there, in order and once. The events of an acknowledged request must be its
// writes. All other events must belong to requests with unknown outcome. [CheckChanges] does the
// same if other keys use revisions, too.
//
// Several watches over any keys write a [Ledger]. It checks that each revision follows from the
// state before, and contains the state of each key at each revision. A [Session] is one watch. It
// checks the order of events, that revisions are complete, that progress notifications are not
// ahead, and that a compaction ends it only if necessary. When the ledger is complete, it checks
// that it received exactly the events that it watches.
//
// # Leases and locks
//
// A [LeaseRecord] is what a client knows about a lease. The lease must not end early, or late
// without a disturbance. [LockModel] is the specification of a lock and the resource that it
// protects, for porcupine. Its operations are acquisitions, uses under the lock, and deletions of
// the owner key. The time of a deletion comes from the ledger and a [Clock]. [CheckGrants] compares
// the answers to the holders with the owner keys: locks are granted in order of arrival.
// [CheckLeaderReports] compares what observers of an election received with the actual leaders.
// [CheckTenures] checks the promise in real time: a holder keeps its lock for as long as it may rely on it.
package history
