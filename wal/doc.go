// Package wal is the write-ahead log of one member. It stores the entries of the Raft log and the hard state (term,
// vote, commit) on disk before anybody is told that they are stored.
//
// This package is not a supported API: programs should use client or embed.
//
// A [Log] is a directory of segment files that are written one after another. Each [Log.Append]
// writes one record: at most one hard state and any number of entries. One call writes the record,
// and at most one flush makes it durable. After a crash, a record is either complete or absent.
// [Open] reads and checks all segments, removes the remains of an interrupted append, and refuses
// all other damage. [Log.Reset] lets the log continue after a snapshot. [Log.Release] deletes
// segments whose entries are not needed any more. An entry replaces an earlier one with the same
// index and everything after that.
//
// # Held segments
//
// Other members may need entries that this one has released. [Log.ReleaseHolding] keeps their segments
// under another name. Such held segments are not part of the log: Open neither reads nor checks them,
// and their loss or damage costs only a snapshot.
//
// Segments also contain replaced entries and resets. So an index in memory lists the valid entries, in
// spans of about a megabyte ([Span]). Appends and Open build it. [Log.ReadSpan] reads only what the index
// lists, and checks each record.
//
// # The rest of a damaged log
//
// [Read] refuses the same damage as Open. Its error lets offline tools read the records after the last
// damage, if these provably continue a data file: see [RestError]. No member starts from them.
//
// # Callers
//
// The drive loop of package raftnode writes the log. A background job of the server calls Release.
// The package does not interpret entries.
//
// README.md in this directory describes the format, the assumptions about disks, and why recovery
// is correct.
//
// # Errors
//
// The first failed write, flush or creation of a segment ends the log, and every later call returns
// the same error. Nothing is retried, because nobody knows what is on disk after a failed flush. No
// acknowledged append is lost. The member must be restarted, and [Open] finds out what is there.
// There are two exceptions, before anything is written to a new segment: if it could not be
// prepared for lack of disk space, it is created again, and a lack of file descriptors is waited
// for. Invalid arguments (errNotContiguous, errTooLarge) change nothing.
//
// # Goroutines and locks
//
// When the current segment is half full, one goroutine creates the file of the next segment. So
// moving on to that segment takes no longer than any append. The goroutine belongs to the Log. It
// ends when the file exists, and Close waits for it.
//
// Log.releaseMu serialises Release and Close. Log.mu guards all state. It is held during writes and
// flushes, but not while Release deletes files. releaseMu is acquired before mu.
// index.mu guards the index. It is acquired last, and never held during a disk operation.
package wal
