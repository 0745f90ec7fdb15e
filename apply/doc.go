// Package apply is the replicated state machine, which executes committed puts, deletes, transactions and other log
// entries. It returns a result and the events for each entry. Members that have applied the same entries hold the same
// state.
//
// This package is not a supported API: programs should use client or embed.
//
// # Types
//
//   - [Machine]: the whole state at a position of the log, with the data file that stores it:
//     key-value store, lease table, membership and alarms. [Open] reads it from a file. The file is
//     the member's own at boot, or a snapshot from the leader.
//   - [Call]: one request, with everything else that its outcome may depend on: its position and
//     its caller.
//   - [Applier]: one link of the chain that a Call passes through. The last link, the executor,
//     carries out the request. Each link before it refuses some requests while an alarm is active.
//     So the executor need not check for alarms.
//   - [Result]: response, error, events and lease changes. The package calls nothing in the rest of
//     the member. It returns what the member has to do.
//
// tables.go lists the replicated tables, and states how each is opened, flushed, compared, verified, restored and
// downgraded. kinds_table.go lists the kinds of entries with their traits. [LeaseRights] decides what a caller may do
// with leases, for the apply loop and for the member that receives a request (leaserights.go).
//
// # Determinism
//
// This package reads no clock, random source, network, option of the process or size of a local
// file. Results depend on the entries only, not on how they are grouped into batches. So an outcome
// must not depend on what is published ([Machine.Publish]), durable ([Machine.Commit]) or
// physically compacted ([Machine.CompactStep]) at the moment. For this reason the executor keeps
// its own copy of the revisions.
//
// The proposing member chooses the ids and TTLs of leases, except that the id of the lease for a put
// with a TTL follows from the revision and the key. Lease revokes and checkpoints depend on the
// leader's clock. They carry its term, and are refused if another leader has taken over. The times of
// revisions are in the entries, see [Stamper].
//
// An error of a request is an outcome as well: all members return the same error, and the request
// changes nothing. Damage that only this member has, such as a row that cannot be read, must not
// become an outcome of a write. It stops the machine instead, see [Machine.Err].
//
// # Unknown entries
//
// Other members may apply an entry that this release does not know, so skipping it would make the
// data differ. The machine stops before such an entry. No client must be able to cause that. So only
// the parts of an entry that members write count: its type, the kind of request or change, the fields
// of the header, and a new format level. Unknown fields within a client's request are ignored, as in
// etcd. A release that gives such a field an effect needs a new [member.Level] for it, and must still
// ignore a field with that number and another type (foreign.go).
//
// # Transactions
//
// A transaction runs in three steps:
//
//  1. Evaluate all compares, and choose the branch at each level.
//  2. Check everything that may fail in the chosen branches: revisions of reads, leases and keys of
//     puts, and the quotas of their prefixes (package apply/quota).
//  3. Run the operations in order. Each sees the effects of those before it.
//
// The first two steps use the state before the transaction. The third step cannot fail, so a
// transaction happens as a whole or not at all. All its changes have the same main revision.
//
// # Expiries
//
// An entry has at most one revision, unless it expires several leases. Each of them that has keys
// gets its own revision, as with a revoke. The entry ends no further lease after 1,000 keys.
//
// # Writes that are sent again
//
// The header of a write may identify it. The machine then stores its outcome (package apply/outcome). Another
// entry with the same identity changes nothing, and has the first result. An outcome has only what all members compute:
// the revision, the chosen branches and the numbers of deleted keys. The member where the caller waits reads the pairs
// of the response again from the history.
//
// # Use by the apply loop
//
//	m, err := apply.Open(path, opts)
//	// Raft delivers the entries after m.Position().Index.
//	for each batch:
//	    for each entry: id, res := m.Apply(e, caller)      // or m.ApplyConf(e), for Raft
//	    rev, events := m.Publish()                         // then hub.Publish(rev, events),
//	                                                       // then wake the callers
//	    m.CommitIfDue()
//	    m.CompactStep(n)
//
// One file transaction stores the changes of a batch, the position and the configuration. So after
// a crash, the machine opens at a position that matches its state. The entries after that position
// are applied again, with the same results.
//
// # Goroutines and locks
//
// The package starts no goroutine and has no lock. Only the apply loop may call the methods of
// Machine. The types of its exported fields state which of their methods others may call. Any
// goroutine may call [ReadTxn] and [Reserve].
package apply
