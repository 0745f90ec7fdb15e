// Package datadir defines the layout of the data directory of a member, and creates the files of a new member.
//
// This package is not a supported API: programs should use client or embed.
//
// The directory has these files:
//
//	member/LOCK     locked while a process uses the directory
//	member/pair     a random text, which the directory of the WAL has, too
//	member/standing what the member knows of other clusters (internal/forming/splitbrain)
//	member/runs     the number of recent runs without an orderly stop (server/internal/observe/report)
//	member/credentials the credentials that the member has seen, only for warnings (internal/secret)
//	member/archive-uptime how long the member has run, for the retention of the archive (server/internal/archiver)
//	member/takeover the stage of an incomplete takeover from etcd (internal/forming/takeover)
//	member/returning the stage of an incomplete return after damage (server/internal/cluster/boot)
//	member/returned the ids of the last return, which the directory of the WAL has, too (likewise)
//	member/seed     marks restored data that have no cluster yet (internal/forming/restored)
//	member/former-replicas the replicas of the cluster that this one has replaced (likewise)
//	member/rebuilt  the plan of the rebuild that has created the member (internal/forming/rebuild)
//	member/snap/    the data file db, its saved index db.index, and received snapshots
//	member/snap/db.replaced the old data file, while Windows replaces it (internal/disk/osfile)
//	member/wal/     the WAL, unless it has a directory of its own
//	member.new/     a member that is being created with the data of another cluster
//	member.old/     the files of a member that another one has replaced, for the operator
//	member.before-* the files that the commands rebuild and rejoin have replaced, likewise
//
// # Why a crash leaves no half member
//
// The first start of a member creates its data file under a temporary name, renames the file when it
// is complete and durable, and then creates the WAL. A directory without a WAL belongs to no member,
// so the next start begins again, see [Dir.Create].
//
// That is not enough for a member that begins with the data of another cluster. If its creation were
// interrupted, the next start would create an empty cluster instead. So [Dir.Restore] creates
// everything in member.new, and renames this directory last. [Dir.Replace] renames the old member
// before that. Without the directory member, a member does not start beside the other two, see
// [Dir.Make].
package datadir
