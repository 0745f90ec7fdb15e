// Package snap stores the Raft snapshots that a member receives from the leader. A snapshot is a whole data file
// (bbolt) at one position of the Raft log. This package does not interpret its content.
//
// This package is not a supported API: programs should use client or embed.
//
// A [Store] is a directory. [Store.Save] writes a snapshot under a temporary name, makes the file
// durable and only then gives it its final name. So a file with its final name is complete. A small
// description beside each file holds the position, the size and the checksum. [Store.Find] uses it to
// check that the file is the wanted one, and [Store.Verify] to check the content. [Store.Purge] deletes
// snapshots that are not needed.
//
//	0000000000001388.snap.db    the data file at index 0x1388
//	0000000000001388.snap.meta  its description
//	*.tmp                       being received, or left by a crash
//
// README.md in this directory describes the formats, the assumptions about disks, and why a crash
// leaves no incomplete file.
//
// # Goroutines and locks
//
// Save flushes a file in pieces, on a goroutine that ends before it returns. Store.mu guards the set
// of indexes in use. It is not held during file operations.
package snap
