// Package space limits the space that a member's data take: it enforces the quota and the reserve of the disk, compacts
// the history, and returns free pages to the file system.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Quota] and [Reserve] keep the data file within its quota and its disk. The following sections describe both.
//   - [Defragmenter] returns free pages to the file system (defrag.go).
//   - [AutoCompact] removes the history that a [Retention] does not keep (retention.go).
//   - [QuotaCounter] counts the bytes below the prefixes that have a quota (quotacount.go).
//
// # Admission
//
// A committed request must be written, also after each restart. So a member decides before it proposes a request
// whether the request fits. Deletions and compactions are the way out of a full disk, but they need space
// themselves: in the WAL, for tombstones, and for copies of the pages that they change.
//
// # Terms
//
//   - The reserve is the space at which the member refuses values and leases, with the same alarm NOSPACE as at its
//     quota. It is a number and not a file, so a small store stays small.
//   - The floor is the space at which it also refuses tombstones: of deletions, transactions, and leases that are
//     revoked or expire. It is half of the reserve, and is left to compactions, which are never refused.
//   - The room is what values may use: the free space of the disk and most free pages of the file, less the reserve.
//   - The credit is the part of the room, or of the space above the floor, that this member may give to requests
//     before it measures again. Requests use the disk only some time after their admission, so a burst could
//     otherwise pass any threshold, and use up a ballast file as well.
//   - A ticket is the credit that one request has taken. It returns only after the request has ended and its effect
//     was measured, however long its goroutine is delayed.
//
// The reserve is half of the live data, at most 128 MiB. It is at least 16 MiB for one voter and 32 MiB for three, or a
// third of a small disk. With three or more voters, a member whose data file takes less than 1/16 of its disk raises
// no alarm: other files have filled the disk.
//
// The quota limits the live data, not the size of the file. The member that has raised NOSPACE clears it when the live
// data are below 90 % of the quota. If that member is down, the leader does. A replica raises no such alarm.
//
// A request can store more than it contains. So it is also charged for the values that it keeps, for
// tombstones, for the pages of leases that it creates or ends, and for its outcome.
//
// # Why there is a way out
//
// Tombstones stop at the floor, so a compaction fits. It frees the tombstones and the rows of the deleted keys, so
// the next deletion has at least as much space. If no history is left and the disk is still near the floor or below
// it, the floor is lowered to three quarters of the usable space. So some keys can always be deleted.
//
// On a nearly full disk, the member also releases the WAL early and trims the data file (package backend). It
// defragments the file as soon as the copy fits. Without holes in the file system, only that returns free pages.
//
// Four other parts leave the reserve alone. The WAL makes smaller segments on a nearly full disk, the committer
// divides large removals, and copies of the data file are made only if vfs.CheckSpace allows them. WAL segments
// are held for other members only within [Reserve.Spare].
//
// # Goroutines and locks
//
// The caller runs [Quota.Run] and [Defragmenter.Run]. Any goroutine may call the other methods of these types and of
// [Reserve]. Requests without credit take turns to renew it, and their wait ends with their context.
package space
