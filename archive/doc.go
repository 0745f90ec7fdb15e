// Package archive defines the continuous backup of a cluster, the archive: its objects, and what can be restored from
// them. The leader writes it (server/backup), and package archive/replay reads it.
//
// This package is not a supported API: programs should use client or embed.
//
// The archive has committed entries, not events. So a replay computes the same revisions, leases and users.
//
// # Terms
//
//   - Position: an entry of a cluster, identified by the origin of the cluster, its index and its print. The
//     manual calls it a restore point.
//   - Print: 32 bits of the SHA-256 of an entry. A request has an id of its own, so two logs with the same position
//     have the same entries before it. That is not true of an entry without data, so no name has its position.
//   - Snapshot: an object with the data file at a position. The stored names and headers call it "base".
//   - Log: an object with the entries between two positions.
//   - Window: the manual's restore window. It consists of logs that continue each other, and the snapshots among them.
//     It can be restored from its first snapshot on, and not at all while it has none. A [ChecksumWindow] is unrelated.
//   - Gap: entries between two windows of an origin, which the archive lacks.
//   - Fork: windows of an origin that contradict each other. Two sides of a split cluster have written them.
//   - Timeline: one history of writes, that is, all windows of an origin, or one side of a fork. Only its end can be
//     the newest state, so its last [Window] stands for it. Package mvcc/timeline is unrelated.
//   - Competitors: timelines that yield to no other one, if there are several.
//   - Claim: a note that orders timelines. The claims of one restore or one choice share a turn, which counts upwards.
//   - Note: an object whose name states what snapshots and logs do not show, such as that a cluster has outlived its
//     successor. Release 0.4 ignores notes, and 0.5 ignores claims.
//   - Verdict: whether a restore without options would reach a position. A [Survey] finds it with [Catalog.Choose].
//
// # The newest state
//
// A restore without options takes the only timeline that does not yield. Claims decide that, and clocks do not:
//
//   - Before its first log, a restored cluster records where its parent ends, and the timelines that came after the
//     parent ([Archive.NoteBeginning]). They yield to it. If a rebuild has taken committed entries that the archive
//     still lacks, the parent ends with those.
//   - A recovered cluster does the same, but its operator has not chosen among the timelines. So only its parent
//     yields, and those timelines that have begun empty or with the data of the parent, and have no write of a client
//     ([NoWrite]).
//   - If the archive lacks the parent, the restore is a refresh, as of staging. The timelines that yield to it are the
//     earlier copies of the same parent. Release 0.7 has also claimed other copies at its addresses, and those claims hold.
//   - A cluster that was made with --as-copy notes that. All earlier copies yield to it, whatever their source. It does
//     not write to an archive in which another cluster has a newest state ([Archive.CheckCopy]).
//   - An operator can make all other timelines yield to one ([Catalog.Prefer]). That ends the earlier claims against
//     it. A member does the same when an operator has overruled its successor ([Catalog.Overrule]).
//   - A timeline stops yielding when it archives a write of a client after the recorded end ([Header.LastWrite]).
//   - Unless an operator has decided, it also stops when it notes that it runs beside the successor
//     ([Archive.NoteCompetitor]). It notes that if it was running when the successor began, or after ten minutes beside
//     the successor.
//
// A timeline yields only to one with a later turn, so claims have no cycle. Restored clusters of releases 0.4 and 0.5
// have left no claims. Only for those, times still show whether the predecessor had ended. Times also keep a timeline
// from yielding to a refresh or an overrule that reaches the archive late, if the timeline has changed meanwhile
// ([Moment]).
//
// # Large archives
//
// A busy cluster leaves millions of logs, so a listing folds them while it reads their names (runs.go). A run is one
// [Log] value that stands for up to about 900 objects: logs that continue each other exactly, and the parts that a
// merge has left of them. No other log has an entry of a run. So a run joins windows as a single log would, and gaps,
// overlaps and forks stay visible between runs. Runs exist only in memory.
//
// Whoever reads or deletes the logs of a run lists them again (unfold.go). Unless they fold into the same run, they
// count as vanished, and none is deleted. The last logs of a listing are not folded, and neither are those at indexes
// that two sides of a fork have both written.
//
// # Invariants
//
//   - An object appears whole or not at all. Objects with the same name have the same entries or data. So two leaders
//     need no lock, and a write whose answer was lost can be repeated.
//   - Logs may overlap. One is deleted only if another one with more entries contains it, or by the retention.
//   - Nothing is used because of its name alone: a reader compares the header with the name, and each entry with its
//     print.
//   - Names and headers are never encrypted. They have positions, times and checksums, and no keys or values. So
//     members merge and delete objects without a secret.
//
// # Names
//
//	ORIGIN/base/INDEX-PRINT-REVISION-TIME-PARENT-RECIPIENTS
//	ORIGIN/log/INDEX-PRINT-INDEX-PRINT-EARLIEST-LATEST
//	note-ORIGIN-OTHER-INDEX-KIND
//	note-ORIGIN-WINNER-INDEX-KIND-TURN-PRINT
//	note-ORIGIN-FIRST-GENERATION-at-ADDRESS
//
// [Snapshot], [Log], note, claim and servesAt describe the fields. A log's name begins with its last position, so a
// listing can skip the older ones. Other names are ignored.
//
// # Contents
//
// A snapshot is one chunk. A log is one or more, so that merging only joins them. A chunk consists of:
//
//	"coordd archive 1\n"
//	a frame with the header, in JSON
//	frames with the body, and an empty frame
//	the SHA-256 of all that
//
// A frame is a length of 4 bytes, big endian, and that many bytes. The body is a stream of s2, encrypted with age if
// [Header.Encrypted] is set. In a snapshot, it contains a data file. In a log, each entry is its term, its type and the
// length of its data as varints, and then the data.
//
// # Goroutines and locks
//
// A directory has a goroutine for each operation, for which nobody waits if the disk hangs. A survey has at most one,
// for a long listing. There are no locks.
package archive
