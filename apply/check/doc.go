// Package check validates requests without looking at the state: whether a request is well formed, what it costs
// against the quota, and whether it only reads.
//
// This package is not a supported API: programs should use client or embed.
//
// The server calls [Range], [Put], [DeleteRange] and [Txn] before it proposes or reads. They return
// nil or the error of the API. Package apply calls the cheap ones again. So an entry that no coordd
// would have proposed fails with an error. All functions are pure, and any goroutine may call them.
//
// # Intervals
//
// A request names keys by the pair (key, range_end):
//
//   - If range_end is empty, the pair stands for the one key.
//   - If range_end is one zero byte, it stands for all keys from key on.
//   - Otherwise it stands for the half-open interval [key, range_end). The interval is empty if key
//     is not below range_end.
//
// # Limit on operations
//
// The longest list of a transaction, and those of the transactions around it, may together have at
// most maxOps elements. etcd has only this rule, so many small nested transactions can have any
// number of operations together.
//
// A second rule bounds the work that one request causes on every member. Together with its nested
// transactions, a transaction may run 64 times maxOps operations, but at least 8,192. It may
// evaluate as many compares. Of two branches, only the larger counts.
//
// Only the member that receives a request checks these rules. So members with different limits
// compute the same state.
//
// # Transactions that write a key twice
//
// All writes of a transaction have the same revision, so only one operation may write a key. A put
// conflicts with another put of the same key, and with a deletion whose interval contains the key.
// Deletions do not conflict with each other, and reads conflict with nothing.
//
// No two operations in the same list may conflict. A nested transaction counts as one operation
// with the writes of both its branches. The two branches of one transaction are not compared with
// each other, since only one of them runs.
//
// The search sorts the puts by key, and the deletions by the beginning of their interval. It then
// visits the puts in order. Of the deletions that begin at or before a put, it remembers the two
// that reach furthest and belong to different operations. One is not enough: it may belong to the
// same operation as the put, and hide a conflict with another. The writes of nested transactions
// are added to the lists of their parents.
//
// For n writes in d levels, the search costs O(d n log n) at worst. The limit on operations bounds
// d and the length of each list.
package check
