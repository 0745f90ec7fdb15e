// Package integrity detects corrupt data, and repairs a member's data file with that of another member.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Checker] compares the checksums of the members. The following sections describe it.
//   - scrub.go finds damage in the parts of the data file that nobody reads.
//   - [Repairer] replaces a corrupt data file with the one that the [RepairSource] of another member sends (repair.go).
//
// # Why members compare
//
// Members apply the same entries, so they must hold the same data. If they do not, a program error, a
// broken memory or a broken disk has changed the data of one of them, and its answers are wrong.
//
// # What is compared
//
// There are two comparisons. They need no pause, and no member waits for another one. Damage by the disk needs
// no comparison: each member finds it by its own checksums (package mvcc/backend).
//
//   - Changes. Each member keeps a checksum of what the entries of the log change (package
//     mvcc/backend, type Window). Special entries divide the log into windows. So all members have a
//     checksum of exactly the same entries, whatever their progress. This finds a difference within
//     seconds, and names the entries that have caused it. It does not find rows that were changed on the
//     disk. The end of a window also has a checksum of the whole table of outcomes (package apply/outcome).
//   - Rows. Members compute a checksum of all keys with their history: after a compaction, or at any
//     other time. A member whose file fails its own checksum answers with that error. The more data there are,
//     the more compactions pass without it. If members base their checksums at the compacted revision on different
//     compactions, they also compare the next revision.
//
// A member abstains if it cannot answer. That is so if it has received its data file from another member
// during the window, if it runs a release that stores other bytes, or if it has compacted its rows
// differently.
// A member also abstains while nobody knows which data are right, if it has copied its data from
// another one since then, see [Vouch]. A copy is no second opinion.
//
// # Who compares
//
// The leader does. Once in a while it appends the end of a window, if there were entries since the last
// one. It collects the checksums of all members, and decides:
//
//   - More than half of all voters agree. Each member with another checksum has diverged. The leader
//     appends an entry that raises the alarm CORRUPT for it.
//   - Voters differ, and no majority agrees. Nobody can know which of them are right. The leader waits
//     for members that have not answered yet. Then it raises the alarm for member 0, and the cluster
//     refuses writes, as etcd does. The alarm ends when a late answer makes a majority, or when damage in the data
//     files of single members explains the difference.
//
// The alarm is part of the replicated state. So the member itself learns of it, too, also after a restart
// and from another leader.
//
// # What a diverged member does
//
// The other members continue. The diverged member serves no client, because its answers may be wrong. If it is the
// leader, it first transfers the leadership. Then it replaces its data file by that of the leader, and clears the
// alarm. It keeps its log and its vote, which are not affected. repair.go has this part, and the repair of a damaged
// file.
//
// The leader sends its file to one member at a time, and only after a majority has agreed with its own
// changes and with all of its rows since the difference was found. So wrong data cannot spread.
//
// # How often
//
// Changes are compared about once a second. Rows are compared after a compaction if, for each GB, 17 minutes have
// passed since the last comparison or the leader's start.
// The members read their rows as background work, with pauses, unless a start or a repair
// waits for the comparison. One that has begun keeps its pauses, and so does the checksum that a small store computes
// at a compaction, see mvcc.Store.HashKV.
//
// # Goroutines and locks
//
// [Checker.Run] is the only goroutine of the comparisons that lasts. It starts one for each member that it asks, and
// waits for them. Windows.mu guards the checksums of this member. It is not held during a call of another package.
package integrity
