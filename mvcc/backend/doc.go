// Package backend stores the rows of the key-value store and some small tables in one bbolt file, the data file, which
// it commits and defragments. It keeps the newest changes in memory until they are in that file.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// A row is one version of one key: a marshalled kvpb.KeyValue, stored under its [Revision]. Rows never
// change. They are appended in strictly increasing order of revisions, and only a compaction removes them.
// This package does not interpret the bytes of a row.
//
// The tail holds everything that was written and is not in the file yet: rows, changes of small buckets,
// and removals. It consists of the active batch, which grows, and at most one sealed batch, which the
// committer is writing.
//
// A [Position] is a place in the Raft log. It is an argument of [Backend.Commit], and it is written in the
// same bbolt transaction as the batch that it belongs to. So the file never holds a position without its
// data, nor data without its position.
//
// # Parts
//
// [Backend] itself commits. Its other jobs have a type each: defragmenter, trimmer, savedIndex and damageRecord.
//
// # Goroutines
//
// The writer is one goroutine, the apply loop. It calls AppendRow, Put, Delete, DeleteRows, EndWindow, Publish,
// MarkIndex, AllowLazy, DueIn, Idle, CommitIfDue, Commit, Flush and WriterView. The committer is one goroutine of this
// package, which Open starts and Close ends. It writes sealed batches, renews the read transaction and replaces the
// file. Any goroutine may call the other methods.
//
// The writer waits for the disk in two cases only: when it calls Commit with wait set, and when the tail
// has reached [Options].MaxTailBytes because the data file is slower than the WAL.
//
// With large rows, or on a nearly full disk, the committer removes the compacted rows of a batch in several
// transactions. The first one has the new rows and the position (divide.go).
//
// # How readers see a consistent state
//
// A state is immutable. It consists of the published part of the active batch, the sealed batch, and a read
// transaction of the file. An atomic pointer holds the current state. Publishing replaces the first part.
// Sealing makes it the second part. When the batch is in the file, one new state drops the second part and
// brings a read transaction that contains it. So each state holds every row exactly once, and readers need
// no lock. They share the read transaction and count its users. The last user ends it.
//
// bbolt must move its memory map when the file outgrows it, and first waits for the end of all read
// transactions. Therefore a slow commit near the end of the map retires the shared read transaction, and new
// readers wait for that commit. This is very rare in a member, since its map has at least 10 GiB and four times the
// size of the file, unless the address space is limited. It has one consequence for readers: a goroutine that holds a
// View must not take another one.
// On Windows, the map is only as large as the file, and new readers wait for each commit. A member's file has at
// least 16 MiB, doubles up to 1 GiB, and then grows by 1 GiB. While it grows, readers also wait for a running snapshot.
// If a killed member leaves db.replaced behind, the next start needs that file.
//
// # Sweeps
//
// Package mvcc/pages contains all that depends on the layout of bbolt's pages, and lists its assumptions.
//
// Everything that reads all rows does so in a sweep: Open, a verification, a snapshot that is verified while it is
// written, the hashes and a trim. A sweep checks the leaves in the order of the file, so it visits rows in no order.
// The checksum of the contents does not depend on that order. The hashes do: they keep 8 bytes for each leaf, and
// combine them at the end (rows.go).
//
// Open also passes the rows to the index, compares them with the checksum, notes the sizes of the leaves for the saved
// index, and writes the free pages of a large file as bbolt's freelist. So it reads the file once.
//
// A sweep has one goroutine that reads ahead, and ends with it. The caller paces a sweep through [Sweep].
//
// # Reading from a cold file
//
// bbolt tells the system not to read ahead. So a reader of rows that have left the page cache waits for each page in
// turn. [Backend.Cold] guesses from the page faults of the process whether that happens (cold.go). If so, readers of
// several rows first request their leaves together (fetch.go). This is only advice, and changes no result. These
// readers are ranges, watchers (for the history and for previous pairs) and the apply loop (for a run of entries).
//
// # Defragmentation
//
// bbolt reuses free pages, but its file never shrinks. [Backend.Defragment] copies the data to a new file
// without free pages and replaces the file. Reads, the writer and commits continue meanwhile.
//
//  1. The goroutine of the caller copies the data in small steps, in the order of keys, and rows last. Each
//     step has a new [View] of the file, since a long read would keep pages from being reused.
//     Another goroutine, which ends with the step, requests the leaves of the next ones (pages.Lookahead).
//  2. Meanwhile, the committer records what it removes and what it changes in small buckets (changeLog).
//     After each step, these changes are repeated in the copy. New rows need no record, because they are
//     appended, so the copying reaches them at the end. Further removals wait until the last ones were repeated
//     ([Removals]), which keeps the steps small.
//  3. When little is missing, the committer does the last step between two commits. Then the copy has the
//     contents and the position of the file. The committer syncs the copy, renames it and syncs the
//     directory. All later commits write to the new file.
//
// So a crash at any time leaves a file with all batches up to the durable position. The WAL may be released
// up to a later position only after a commit to the new file, whose name is durable by then. Open deletes a
// copy that is left over.
//
// Readers of the old file finish there. A goroutine closes it after the last one, and frees its space in pieces.
// Only then may the next defragmentation begin, so there are never more than three files.
//
// A copy that fails, for example because the disk gets full, has no other effect. Defragment stops before it
// uses the last free space of the disk, because a commit needs some. A commit that needs more waits until the
// old file is closed. Whoever replaces the file at the backend's path must call [Backend.StopDefragment]
// before, or the copy would replace the newer file.
//
// # Trimming
//
// A defragmentation needs space for a copy. On a nearly full disk, a trim returns the space of free pages
// without one: it replaces them by holes, and bbolt uses them again as before. So the file takes no more space
// than its live data, however scattered the free pages are. The committer trims before a commit that may not
// fit, and for [Backend.Trim].
//
// A trim runs between two commits, when the last commit is durable and no reader of an earlier one is left. Then
// nothing refers to the free pages, and the next commit could overwrite each of them. All read transactions of
// an open backend must therefore begin with dataFile.begin, which counts them.
//
// # The saved index and unchecked leaves
//
// A saved index is a file beside the data file, with the index of package mvcc (saved.go). The mark in the
// data file names it by its checksum (seal.go). With a valid mark and [Options].CheckRow, Open skips most
// leaves of the bucket key:
//
//  1. A survey reads the branch pages, and as few leaves as it needs to find the free pages (pages.Survey).
//  2. Open writes these as bbolt's freelist, since bbolt would read all leaves otherwise.
//  3. [Backend.CheckLeaves] checks the other leaves (unchecked.go).
//
// These invariants hold until CheckLeaves has ended:
//
//   - bbolt reads no unchecked leaf. Views have a cursor of their own. Whatever reads the whole file
//     calls CheckLeaves first. A failed commit does not let bbolt search for the free pages (rollback.go).
//   - No commit changes or frees an unchecked leaf. New rows change only the last leaf, which the survey
//     has checked. A commit that removes rows calls CheckLeaves first.
//
// If a survey fails, the full check decides whether the file is damaged. If it is not, Open continues without the
// saved index, and WriteIndex saves none.
//
// # Damage
//
// The disk may change any byte at any time, and bbolt trusts its file. So each use has a check:
//
//	use                           check
//	a row                         a copy of it against its checksum, which the caller keeps ([View.ReadRow])
//	a sweep                       all contents against their sum (sum.go)
//	a verified snapshot           as a sweep, on the bytes that are written; none is read again after the verdict
//	the small buckets, at Open    against the seal (seal.go)
//	a new transaction             the meta pages and BucketMeta against the last commit (datafile.go)
//	a commit                      the structure of the pages that bbolt will change (pages.Paths)
//	a defragmentation             the bytes that it copies against the sum, before the copy replaces the file
//
// A check that fails is repeated once, since the device may have failed only once. Then [Backend.Damaged] records the
// damage.
//
// If the file is cut or the disk cannot read it, each read of the memory map can fault, also within bbolt. So all reads
// run under pages.TrapFaults, which turns a fault, or a panic of code that follows offsets in the file, into an error.
// Bytes of the map leave a fault trap only as copies. Callbacks that receive such bytes run under the fault trap, and
// must accept any bytes, because their own panics count as bugs. The rule trap of internal/archtest checks this package
// for other accesses, and bolt.go has the calls of bbolt that need more than a fault trap.
//
// One read has no fault trap. If Open has written no freelist, because the file is small or the disk is nearly full,
// bbolt searches the free pages on a goroutine of its own, directly after the sweep. A fault in that moment ends the
// process, and the next Open finds the damage.
//
// Commits go on beside a damaged row, and its removal makes the file sound again. [Backend.Halt] ends them if their
// own pages are damaged, if a check of all pages fails, or if nothing tells which rows are right.
//
// If a key of a branch has changed but is still in order, the file can be read, but a commit would corrupt it. So it
// opens only read-only, [Snapshot.Verify] reports it, and [AcceptContents] writes it again (mend.go).
//
// The first start of a member with a file of release 0.5 has no seal. It checks the small buckets by the sum, and
// trusts BucketMeta except for the position.
//
// # Locks
//
// Backend.mu guards the replacement of the state by the writer and the committer. It is held for a few
// instructions and never during a system call. Readers do not take it. Until Check has ended, they hold
// unchecked.mu for reading while they check leaves. It guards a second memory map of the file. Nobody waits for
// faultRate.mu: a reader that cannot get it uses the last guess. The mutexes of boltGate make each new
// transaction wait for the running commit, so readers share the transaction of a [View].
//
// # File
//
// The layout is etcd's, so a snapshot of either system can be restored in the other.
//
//	bucket           key                                              value
//	key              main revision (8 bytes, big endian), '_',        marshalled kvpb.KeyValue; of a
//	                 sub revision (8 bytes); tombstones one more: 't'  tombstone only the key is set,
//	                                                                  and field 100 = 1 if it expired
//	meta             consistent_index, term                           8 bytes, big endian
//	                 confState                                        JSON of raftpb.ConfState
//	                 storageVersion                                   "3.7.0"
//	                 scheduledCompactRev, finishedCompactRev          17 bytes, as a row key
//	                 coorddWindow                                     see window.go
//	                 coorddSum                                        see sum.go
//	                 coorddIndex                                      see seal.go
//	lease            lease id (8 bytes, big endian)                   marshalled leasepb.Lease
//	alarm            marshalled alarm                                 empty
//	members          member id in hex                                 JSON
//	members_removed  member id in hex                                 "removed"
//	cluster          clusterVersion, downgrade                        text, JSON
//	auth             authEnabled, authRevision                        1 byte, 8 bytes
//	authUsers        name                                             marshalled authpb.User
//	authRoles        name                                             marshalled authpb.Role
//	coorddOutcomes   see package apply/outcome; empty below format level 3
//	coorddTimes      see package mvcc/timeline; empty below format level 4
//	coorddQuotas     see package apply/quota; empty below format level 4
//
// # Errors
//
// After a failed commit (disk full, I/O error) nothing more is written. Err returns the error, and the
// channel of Fatal is closed. No data is lost: the WAL holds everything after the durable position. Reads go
// on.
//
// Open returns a [DamagedError] if the pages or the small buckets are damaged.
package backend
