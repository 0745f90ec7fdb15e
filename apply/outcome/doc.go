// Package outcome deduplicates retried writes: it remembers what each write has done, so that the write runs exactly
// once.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// An outcome is a few bytes from which package apply rebuilds the result of a write. This package does not
// interpret them. A client identifies a write in one of two ways ([ID]):
//
//   - By a slot and a sequence number. A slot has one write at a time, so the next write of a slot confirms that
//     nobody needs the outcome of the one before. The table needs one outcome for each slot, however many writes
//     there are.
//   - By an idempotency key, which the client chooses freely. Its outcome stays for at least 10 minutes.
//
// # Invariants
//
// A write whose outcome the table may have dropped never runs.
//
// If the slots need too much room, the table drops the one that was used least recently. The horizon is the
// index of the last entry that has used a dropped slot. Each write names an index, since, that was applied
// before the write was first sent. If its slot is missing and since is below the horizon, an earlier attempt may
// have run, so the write is refused. That also refuses older writes of the slot that arrive late.
//
// A dropped key would look like a new one. So keys are never dropped for room: new keys are refused instead.
// They expire by epochs. A member proposes the end of an epoch when it has seen it for [Epoch], by its own
// clock. The table reads no clock, and the time of day has no effect.
//
// The table is part of the replicated state. Its contents depend only on the entries that were applied. The length of
// an outcome decides what is dropped, so all releases of a format level must store the same bytes. Members compare
// [Table.Sum] at the end of each window of the log (package server/integrity).
//
// # Storage
//
// The rows are in backend.BucketOutcomes. Numbers are big endian. A text has its length before it, as a varint.
//
//	key                               value
//	"h"                               horizon, epoch (8 bytes each)
//	"k", epoch, digest of the name    digest of the request, user, outcome (texts)
//	"s", client, slot / 32            for each slot: slot % 32 (1 byte), sequence, index of the last use (8 bytes each),
//	                                  user, outcome (texts)
//
// A slot changes with each of its writes. So the slots of a client share rows, and a row is written only once for each
// commit of the data file.
//
// # Goroutines and locks
//
// The package starts no goroutine and has no lock. Only the apply loop may use a [Table], except for
// [Table.Stats].
package outcome
