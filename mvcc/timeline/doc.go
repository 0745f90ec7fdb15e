// Package timeline records when revisions were written, and finds the revision for a time.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// A mark is a time with the next revision. The leader puts its time in front of an entry that may change keys, leases
// or users, unless its last mark is younger than a [Span] (apply.Stamper). So a mark dates all revisions up to the next
// mark: the leader has appended them to its log at that time, or less than a Span later. A mark shares the flush of its
// entry, and an idle cluster writes none.
//
// # Invariants
//
//   - The table is replicated state, and reads no clock. The revisions of its marks rise strictly.
//   - Times are stored as they were, so they fall if a clock jumps or the next leader's clock is late. Raising them
//     would let one wrong clock spoil all later marks. [View.At] refuses a time that fits several revisions, and
//     [View.Aged] keeps too much history rather than too little.
//   - A compaction keeps the mark that dates the compacted revision, and may keep a few earlier ones.
//
// Marks need member.LeaseLevel. A member that is elected before it has applied that level writes none until it has.
// Its writes then get the time of the mark before them, if there is one.
//
// # Rows
//
// A row of backend.BucketTimes has up to 128 marks, so that a compaction removes few rows. Its key is the revision
// of the first one, in 8 bytes, big endian. Its value has two varints for each mark: the differences of the revision
// and of the time, in milliseconds, from the mark before it. The first mark counts from the key and from 1970.
//
// # Goroutines
//
// Only the apply loop changes a [Table]. Any goroutine may take a [View], which never changes. There is no lock.
package timeline
