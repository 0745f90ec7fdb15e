// Package archiver writes the archive of a cluster while this member leads it. Package internal/archive has the terms.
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
// While there are new logs, a review lists the archive once a minute. It merges small logs, and finds forks, other
// clusters, and objects that are lost.
//
// # Invariants
//
//   - Only applied entries are archived. They are committed, so a leader that was replaced writes nothing wrong.
//   - Writes never wait for the archive. Raft holds the entries that it lacks, within limits. Beyond them it has a gap.
//   - The hold includes the last archived entry, so that the next leader can compare it.
//   - Nothing is merged or deleted in other origins.
//   - A cluster without writes causes no requests, apart from listings for the retention, or during a fault.
//
// # Goroutines and locks
//
// [Archiver.Run] writes the logs. A session has one more goroutine for bases, and one that merges and deletes. All have
// ended when Run returns. Archiver.mu guards the status and what they tell each other, and is never held during a call.
package archiver
