// Package quota enforces the quotas of tenants, which limit the keys and the bytes below a prefix.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// The size of a version of a key is that of the key and its value, and 64 bytes more. The bytes of a quota are the
// sizes of the versions below its prefix that are not compacted: the one that each key had at the compacted revision,
// and all later ones, including deletions. Prefixes may contain each other. A write then counts for each of them, and
// must fit into each.
//
// The index has no sizes, and the apply loop must not read many rows. So the bytes are the sum of two numbers:
//
//   - written, the sizes of all versions since the quota was created. The apply loop adds to it with each write.
//   - base, which makes up for the versions before the quota, and for those that compactions have removed.
//
// A count computes the base. It is due after a quota was created, after each compaction, and in a new cluster that has
// the data of another one. The leader reads the rows at one revision ([Table.Count]), and proposes the result. That is
// valid whenever it arrives, since later writes only change written. The index leads to the rows below the prefixes, so
// the cost of a count does not depend on the rest of the store.
//
// The member that receives a put usually refuses it before it is replicated if it does not fit. Its values then reach
// neither the WAL nor the archive.
//
// # What needs room
//
//   - A lock has one key for each holder and each waiter, or two with a lock delay.
//   - Extending the TTL of a key writes a new version of that key.
//   - A read through client/leasing writes one key, and each leasing.KV has one more.
//   - A revert needs room for all that it writes, because its deletions may come last.
//   - A deletion makes room for another key at once, but not within the same transaction.
//
// The error of a refused put contains "database space exceeded", but is not the ErrNoSpace of etcd's Go client. Its
// gRPC code is ResourceExhausted, or Unknown for locks and elections. No alarm is raised.
//
// # Invariants
//
//   - The table is replicated state. It depends on the entries alone, not on how far a member has removed the rows of a
//     compaction. So all members refuse the same writes.
//   - The number of keys is always exact. It is not stored, but taken from the index.
//   - The bytes are exact unless a count is due. Before the first count, they lack what was there before the quota.
//     After a compaction, they are too large. A count never replaces one of a later compaction.
//   - Only puts are refused. Deletions, the end of leases and compactions always work, although tombstones have a size.
//
// # Rows
//
// The row of a quota in backend.BucketQuotas has the key "q" and its prefix. Its value has five varints: the limits of
// keys and of bytes, the revision at which the quota was created, the compacted revision of its count (-2 before the
// first), and the base.
//
// The tally is the row "w". It has one varint for each quota, in the order of their prefixes: written. One row for all
// costs far less than one for each busy prefix. [Table.Flush] writes it once for each commit. So members compare the
// rows by [Table.Sum], as they do the outcomes of writes. The rows need member.LeaseLevel.
//
// # Goroutines and locks
//
// Only the apply loop changes a [Table]. Any goroutine may call List, Get, Refused, Due, Tight and Count. Table.mu
// guards what those read. It is held only to copy or change numbers, and the apply loop reads without it.
package quota
