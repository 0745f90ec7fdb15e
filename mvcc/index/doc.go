// Package index is the in-memory index from each key to the revisions of its versions. It answers which rows a read at
// some revision needs, and which checksums these must have.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Tree] is the index of the writer, and a [Snapshot] is that of readers.
//   - shortcut.go describes which keys of an interval a reader needs, so that the store can leave out the others.
//
// # Nouns
//
// An [Entry] holds the changes of one key: the newest one, and the older ones that no compaction
// has removed. Entries are immutable; a put or a deletion makes a new entry. A key whose newest
// change is a deletion is dead. Its entry stays until a compaction removes it, for reads of the
// past.
//
// A [Tree] is the mutable index of the writer: a B+-tree from keys to entries. Each branch has a
// summary of each child: the number of live keys, the number of entries that a compaction may
// shorten, and an upper bound of the main revisions. The summaries have these effects:
//
//   - Counting the keys of an interval costs O(log n).
//   - Reads skip regions where all keys are dead.
//   - Counting at a past revision visits only what has changed since then.
//   - A compaction visits only the leaves that have something to remove.
//
// A [Snapshot] is an immutable state of a tree.
//
// # Copy on write
//
// Each node has the epoch in which it was made. The writer changes nodes of the current epoch in
// place. It copies other nodes, and the branches above them, before it changes them. Taking a
// snapshot only begins a new epoch, which costs O(1). So readers of a snapshot need no lock, and a
// batch of writes copies each node once at most.
//
// The entries of a key share one slice of older changes, which the writer only appends to. Each
// entry has its own length of the slice, so it never sees later changes.
//
// # Digests
//
// Locks and queues ask for the oldest key of an interval, or whether all its keys have one value. For that, an
// immutable node can have digests of the keys below it, which readers compute and publish through atomic pointers.
// A write copies the nodes on its path, so the next search computes only their digests again.
//
// # Building
//
// A [Builder] makes the leaves for an interval of keys, and [Build] joins them. [Decode] uses one
// builder for each part of an encoded index, on several goroutines that end before it returns.
//
// # Slabs
//
// Each garbage collection visits the whole index, and misses the processor's caches at each object.
// So a leaf keeps its entries, their keys and their older changes in three allocations, its slabs.
// A change makes a loose entry, with an allocation of its own. When about a quarter of its entries
// are loose, the leaf gathers copies of all in new slabs. A split and a merge do so, too.
//
// A slab stays in memory as long as anything in it is used. So only its leaf refers to it, and the
// entries in it refer to nothing large. Snapshots keep the slabs that they had.
//
// # Who calls what
//
// One goroutine, the apply loop, calls the methods of Tree. Any goroutine may use snapshots and
// entries that were passed to it in a synchronised way, such as through an atomic pointer.
package index
