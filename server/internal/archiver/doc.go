// Package archiver checks the archive of a cluster, and writes it while this member leads. Package internal/backup/archive has
// the terms.
//
// # Sessions
//
// A session lasts for one term of this member's leadership. It first looks where the archive ends. If that position is
// in this member's log, it continues there. Otherwise it begins a new period at its newest entry: the archive is new,
// has a gap, or was written by another side. From then on it needs no listing to write the next log.
//
// A period without a base gets one. So does a period whose logs since the last base are several times as large as the
// data, or a day old. The base is written beside the logs, and only when they have its position.
//
// # The verdict
//
// Once a minute, also when idle, each voter checks that a restore from its own URL would reach the position that the
// leader has written ([archive.Survey]). The verdict is bad if that check has failed, is old or absent, or if uploads
// fail or lag since. After its check, the leader replaces lost objects by a new base, notes that it has outlived a
// seeming successor, and merges small logs.
//
// # Invariants
//
//   - Only applied entries are archived. They are committed, so a leader that was replaced writes nothing wrong.
//   - Writes never wait for the archive. Raft holds the entries that it lacks, within limits. Beyond them it has a gap.
//   - The hold includes the last archived entry, so that the next leader can compare it.
//   - No object is merged or deleted in other origins.
//   - A slow upload takes neither the free pages of the data file nor the reserve of its disk (spool.go).
//   - A cluster without writes only reads the archive, apart from the retention, or after a fault.
//
// # Goroutines and locks
//
// [Archiver.Run] has a goroutine that probes, and one for the verdict. A session has one each for logs, for bases, for the
// disk during an upload, and one that merges and deletes. All have ended when Run returns. Archiver.mu guards the status
// and what they tell each other, and is never held during a call.
package archiver
