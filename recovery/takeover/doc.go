// Package takeover migrates from etcd in place: it turns the data directory of a stopped member of etcd into one of
// coordd.
//
// This package is not a supported API: programs should use client or embed.
//
// Members of both systems cannot form one cluster. So the members first agree on the log with which they
// continue. One of them converts it, and the others copy the result. One pure function, decide, turns what a
// member has and hears into its next step. docs/migration.md has the steps for operators.
//
// # Terms
//
//   - Report: what a member answers about etcd's log and its own stage, as a part of its peer info.
//   - Source: the member with the most advanced log, by the rule of Raft's elections.
//   - Party: a voter of that log, unless an operator has declared it lost. The parties are a majority.
//   - Choice: one conversion of that log. Its random id becomes the origin of the cluster.
//   - Copy: the data file of a choice.
//   - Latecomer: a member that is no party, such as a learner.
//   - Fence: a directory whose name etcd takes for the last segment of its WAL. etcd cannot read it, and stops.
//
// # Stages of a party
//
//	waiting     nothing has changed, and etcd can start again
//	fenced      all parties have answered; [Abort] returns to waiting
//	copied      it has the copy; Abort returns to waiting
//	bound       all parties had this copy; it accepts no other one
//	installing  all parties were bound, or one runs; the files change places
//
// A latecomer waits until the cluster has a leader. Then it installs an empty data file, and Raft sends it a
// snapshot. The copy lists latecomers without a name. So package splitbrain admits each of them once without a
// log, like any new member. A party has a log from the start, and an origin.
//
// # Invariants
//
//   - A stage is durable before a report shows it.
//   - A member is bound only behind a fence, and only to a log that is at least as advanced as its own. This is
//     a vote. With a majority of them, the choice has all entries that etcd has committed or can ever commit.
//   - That holds only within one history. Members that find two wait for an operator, see forked.
//   - What needs much space or can fail on etcd's data happens before any member is bound.
//   - etcd's files are read and renamed, but never changed or deleted.
//   - Every step can be repeated after a crash.
//
// # Files
//
//	member/takeover          the stage from copied on, see record; deleted at the end
//	member/snap/takeover.db  the copy
//	member/snap/etcd/        etcd's data file and snapshots, afterwards
//	WAL/etcd/                etcd's WAL, afterwards
//	WAL/ffff…-coordd.wal/    the fence, which stays
//
// No directory is renamed, so each of them may be a mount point or a link.
//
// # Goroutines and locks
//
// [Run] takes all steps. One goroutine for each address asks there until Run returns, and survey.mu guards their
// answers. Calls of other members read the report from an atomic pointer.
package takeover
