// Package mvcc is the multi-version key-value store, with its revisions and their compaction. It consists of an index
// in memory over rows in a backend file.
//
// This package is not a supported API: programs should use client or embed.
//
// # The model
//
// A store has a revision, which begins at 1. Each write transaction that changes something
// increases it by 1. The changes of a transaction are numbered from 0. This pair of numbers, a
// [Revision], identifies a change. Each change is stored as a row: a marshalled kvpb.KeyValue, or a
// tombstone. One transaction may change a key several times, for example delete it and put it
// again. The last of these changes is the key's state at that revision.
//
// # Compaction
//
// A compaction at revision C makes revisions before C unreadable. It removes the rows that no
// readable revision needs. These rows of a key remain: all rows at or after C, and the newest row
// before C if the key has no row at C and that newest row is no tombstone. Tombstones exactly at C
// remain so that a watcher that starts at C receives them. Package index implements this rule.
//
// [Store.Compact] takes effect at once. It is durable together with the log entry that asked for
// it. [Store.CompactStep] removes the rows in small steps, between the batches of the apply loop.
// It first visits the entries of the index that have something to remove, and collects their rows.
// Then it removes these rows in the order of revisions, so that it changes each page of the file
// once. After a restart, an unfinished removal starts again.
//
// # The saved index
//
// Open builds the index from all rows, or from a saved index and the rows after its revision. The
// backend stores the saved index, and guarantees that the file has had exactly its rows. Since then,
// rows were only appended, or removed by compactions:
//
//   - A compaction at or before the saved revision has removed no newer row. The store repeats it on
//     the loaded index. Some of its rows are gone already, which does no harm.
//   - A later compaction may have removed the tombstone of a saved key. Open then reads all rows.
//
// No index is saved during a removal. It would lack rows that are still in the file, and nothing would
// remove them after a crash.
//
// A saved index ends with the revision up to which rows may have a flaw ([Store.Flaw]). Without it, each
// compare after a start would read its row, which means a wait for the disk if the page cache is cold.
//
// # Damage
//
// The index has the checksum of each row. A read uses only a copy of the row that matches it, and otherwise fails with
// a [Damage]. A scan of the history also counts the rows of each revision, so it skips none (history.go).
//
// A checksum that Open computes from the file counts only after a sum has confirmed it: that of the whole file, or
// that of the rows after the saved index. A file without a sum, such as etcd's, is trusted once.
//
// # Who calls what
//
// The apply loop is the writer. It calls Begin, the methods of [Txn], Publish, Compact,
// CompactStep, IndexToSave and IndexOutdated. Any goroutine may call the other methods. Close comes last.
//
// Readers see what the last Publish published: an immutable state, which holds the revision, the
// compacted revision and a snapshot of the index. An atomic pointer refers to it. Rows are
// immutable and are found by revision, so a reader can use any view of the backend that is not
// older than its state.
//
// Compaction needs care, since it removes rows. A reader loads the state, then takes a view, and
// starts again if the compacted revision has changed in between. After that, its view has all rows
// that its state needs: rows are removed only after the compacted revision was published.
//
// Readers must not be nested: a visit function must not read from the store. Package backend
// explains why, in its section on memory maps.
//
// # Locks and goroutines
//
// pages.mu guards the few remembered snapshots of the index. Store.waits.mu guards the list of
// those who wait for a compaction. Both are held only briefly. Only scans of the history take lengths.mu.
// Readers of the current revision take no lock.
//
// Open starts goroutines that end before it returns. After a compaction of a small store, one goroutine computes a
// checksum (see [Store.HashKV]). It ends when it is done, at the next compaction, or with Close.
package mvcc
