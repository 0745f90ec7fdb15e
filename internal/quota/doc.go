// Package quota limits the keys and the bytes below prefixes.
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
// valid whenever it arrives, since later writes only change written.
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
// A row of backend.BucketQuotas has the prefix as its key. Its value has six varints: the limits of keys and of bytes,
// the revision at which the quota was created, the compacted revision of its count (-2 before the first), the base and
// written. Rows are written once for each commit, by [Table.Flush]. So members compare them by [Table.Sum], as
// they do the outcomes of writes. They need member.LeaseLevel.
//
// # Goroutines and locks
//
// Only the apply loop changes a [Table]. Any goroutine may call List, Get, Due and Count. Table.mu guards what those
// read. It is held only to copy or change numbers, and the apply loop reads without it.
package quota
