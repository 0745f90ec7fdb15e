// Package backup makes the backups of a running member: periodic snapshots in a directory, and the continuous archive
// for point-in-time recovery.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Run] saves periodic snapshots to a directory.
//   - [Directory] finds the snapshots of all members and clusters there (found.go).
//   - [Archiver] checks and writes the archive (archiver*.go).
//
// # Periodic snapshots
//
// Each member with a directory saves its own data, whether it is the leader or not. So no member
// depends on another one for its backups, and members with the same settings create independent
// copies. Members may share a directory, also those of several clusters, because the names of the files
// contain the member and the cluster.
//
// The newest file determines when the next one is due. So a restart does not change the schedule, and
// a member that was down for a long time saves a snapshot at once. A file is read again and compared
// with its checksum before older files are deleted. So a full disk or a failed disk leaves the older
// files as they are.
//
// A member deletes only its own files: those whose data it continues. The names cannot show that. A cluster that
// is founded or restored twice has the same id, and an old copy of a disk soon reaches the revisions of newer
// files. So the ledger, a file in the data directory, lists the own files. It is lost or outdated exactly when the
// data are. A member without a ledger takes over the files that have its origin and are not ahead of it.
//
// # Snapshots: wrong clocks
//
// Files are deleted by their number, and never by their age. The ledger has them in the order in which they were saved,
// so the times in their names do not decide which is the oldest. If the time of a new file contradicts that of the one
// before it, the member warns, and deletes no backup for it.
//
// # Snapshots: unconfirmed files
//
// A backup has all writes that the cluster had acknowledged at the time in its name. The member confirms that
// with a quorum. If it cannot, the attempt fails. The member may be cut off, but it may also be the last one with
// the data. So it saves them in an unconfirmed file, whose name does not end in .db. Such a file counts neither for
// the schedule nor for the metrics, and displaces no backup. The next file of the member replaces it.
//
// # Snapshots: a disk that hangs
//
// No program can interrupt a system call that waits for a disk. So each use of the directory has a goroutine of its
// own, which Run abandons if it makes no progress. At most one exists at a time. It holds nothing of the member:
// the snapshot reaches it through a pipe, and only the goroutine of Run writes the ledger.
//
// # Snapshots: failed attempts
//
// An attempt fails after a minute without progress. With a full disk, the member tries again within ten minutes. It
// saves nothing while it is quarantined, has damaged data, or has had no leader since its start. An attempt also
// fails while /etc/fstab lists a volume for the directory that is not mounted.
//
// # The archiver
//
// An [Archiver] checks the archive of a cluster, and writes it while this member leads. Package
// archive has the terms.
//
// # Archiver: sessions
//
// A session lasts for one term of this member's leadership. It first looks where the archive ends. If that position is
// in this member's log, it continues there. Otherwise it begins a new window at its newest entry: the archive is new,
// has a gap, or was written by another side. From then on it needs no listing to write the next log.
// A new member borrows the entries that it lacks from the others. Before the first log of a cluster, the session lists
// the whole archive, and records which timelines the cluster replaces. Each log names the last write of a client.
//
// A window without a snapshot gets one. So does a window whose logs since the last snapshot are several times as large
// as the data, or a day old. The snapshot is written beside the logs, and only when they have its position.
//
// # Archiver: the verdict
//
// Once a minute, also when idle, each voter checks that a restore from its own URL would reach the position that the
// leader has written ([archive.Survey]). The verdict is bad if that check has failed, is old or absent, or if uploads
// fail or lag since. After its check, the leader replaces lost objects by a new snapshot, and merges small logs. It
// notes that it has outlived a seeming successor, that it runs beside one (archiver_company.go), or that a gap is a
// fork.
//
// A snapshot cures one loss, but not a store that keeps losing or hiding objects. If the next loss follows within an
// hour, the verdict stays bad until an hour has passed without one, and the pause between such snapshots doubles
// (archiver_cures.go).
//
// The verdict is the only source of the statement that the archive works. It needs no replicated state.
//
// # Archiver: successors
//
// Each member lists the top folder at its start and once a minute, and tells package splitbrain which restored clusters
// have begun since its own. The leader does so at its election, every 5 s, and when it stops. After a minute without a
// new entry, a failed look or a successor at its addresses, it looks only every 20 s, until one of these occurs. The
// leader of a restored cluster notes its addresses. A member with a quorum notes that its cluster has outlived the
// successors that it finds.
//
// The member at which an operator has overruled a successor records that choice in the archive (archiver_choice.go). It
// retries until its cluster has a quorum and the archive answers, also after a restart.
//
// # Archiver: invariants
//
//   - Only applied entries are archived. They are committed, so a leader that was replaced writes nothing wrong.
//   - Writes never wait for the archive. Raft holds the entries that it lacks, within limits. Beyond them it has a gap.
//   - The hold includes the last archived entry, so that the next leader can compare it.
//   - No object is merged or deleted in other origins.
//   - A slow upload takes neither the free pages of the data file nor the reserve of its disk (archiver_spool.go).
//   - A cluster without writes only reads the archive, apart from the retention, or after a fault.
//
// # Archiver: wrong clocks
//
// The leader deletes only what its clock calls older than the retention. As in automatic compaction, that is enough if
// most of several voters agree about the time. But all of them may be wrong together, so the clock must also not have
// jumped during the session, nor contradict the times of the snapshots. Even then, a pause between snapshots adds at
// most two days to their age, so a smaller error costs at most that much of the retention (archiver_expiry.go). A clock
// that is behind a snapshot causes a warning, and so does a long pause that holds back a deletion.
//
// Otherwise the leader also needs a proof of the age: it must have run for the retention since it applied the entry of
// a snapshot. Each member counts its uptime on the monotonic clock, and keeps the sum in a file (archiver_uptime.go).
// So a cluster that was off for a month deletes again one retention later, however often it restarts.
//
// # Archiver: requests
//
// A check reads the ends of the snapshot, the newest log, and one other log in turn. It lists earlier clusters and the
// logs before the newest snapshot in turns, about 4,000 objects a minute at most, and never reads those. On average, a
// voter makes 4 to 10 requests a minute, and one more for each 1,000 logs since the newest snapshot. A start lists the
// whole archive, and a fork or several live clusters cost more. A check is old after two minutes. If a predecessor has
// grown since the restore, each listing of it also reads its last log. The looks for successors come on top of that.
//
// A member without a leader lists the snapshots and the newest logs every 10 s, to report the end of the archive.
//
// A check lists only the oldest 1,000 snapshots and the new ones, unless the cluster has a fork. Listings fold old logs
// into runs, so the memory of a member hardly grows with the archive.
//
// The leader puts one log in each interval with writes. Once a minute it merges logs below 256 KiB: it gets and
// deletes each, and puts and gets the result. It uploads a snapshot in parts, and reads it once before it deletes older
// objects.
//
// # Archiver: faults
//
//   - A volume that is not mounted counts as a store that is down, if /etc/fstab lists it or the member has seen it
//     before. The file member/archive-volume records that.
//   - During a slow upload of a snapshot, the data file grows. Before that fills the disk, the leader uploads from a
//     compressed copy in its data directory. Without room for the copy, the snapshot fails.
//   - Nothing is deleted while the archive has a fork.
//   - The leader asks all voters before it deletes, and uses the longest retention. A voter without an archive does not
//     count. Nothing is deleted while a voter is silent, and the tidying fails with its name.
//   - A member without recipients refuses to write to an encrypted archive.
//   - A member of a copy for staging or tests refuses to write to the archive of its source (archiver_copy.go).
//
// # Archiver: goroutines and locks
//
// [Archiver.Run] has a goroutine that probes, and one each for the verdict, for successors, for choices and for the
// uptime. A session has one each for logs, for snapshots, for the disk during an upload, and one that merges and
// deletes. All have ended when Run returns. Archiver.mu guards the status and what they tell each other, and is never
// held during a call.
package backup
