// Package space keeps a member's data file within its quota and its disk, and returns free pages to the file system.
//
// Deletions and compactions are the way out of a full disk, but they need space themselves: in the WAL, for
// tombstones, and for copies of the pages that they change. So a member refuses other writes while it still has that
// space, with the same alarm NOSPACE as at its quota.
//
// # Terms
//
//   - The reserve is that space. It is a number and not a file, so a small store stays small.
//   - The room is what writes may use: the free space of the disk and most free pages of the file, less the reserve.
//   - The credit is the part of the room that this member may give to requests before it measures again. Requests use
//     the disk only some time after their admission, so a burst could otherwise pass the reserve.
//
// Three other parts leave the reserve alone. The WAL makes smaller segments on a nearly full disk, the committer
// divides large removals, and copies of the data file are made only if vfs.CheckSpace allows them.
//
// # Goroutines and locks
//
// The caller runs [Quota.Run] and [Defragmenter.Run]. Any goroutine may call the other methods. Requests without
// credit take turns to renew it, and their wait ends with their context.
package space
