// Package snapshot reads and writes the snapshot files that users keep as backups.
//
// A snapshot file is a data file, which [github.com/coordd/coordd/mvcc/backend] describes, followed by its
// SHA-256. etcd has the same format, and [Etcd.Convert] adapts the contents to one of its releases. Since a
// data file consists of whole pages, the size of a file tells whether it has a checksum.
//
// [Write] creates a file, [Verify] and [Open] read it, and [Restore] creates a member of a new cluster
// from it. Open and Restore also accept the data file of a stopped member, which has no checksum.
//
// Package snap has another purpose: it stores the snapshots that a member receives from the leader.
package snapshot
