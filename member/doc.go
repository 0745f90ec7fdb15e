// Package member stores the replicated membership of a cluster: its members, their URLs, which of them vote, the ids of
// removed members, and the format level.
//
// This package is not a supported API: programs should use client or embed.
//
// # Types
//
//   - [ID]: the 64-bit id of a member or a cluster. It is printed in hex without padding. It is a
//     hash, see [BootstrapID], [AddedID] and [ClusterID].
//   - [Member]: id, peer URLs, learner flag, name and client URLs. Raft configuration changes
//     replicate the first three. An ordinary log entry replicates the name and client URLs, when
//     the member starts. So a member without a name has never started.
//   - [Change]: the context of a Raft configuration change. It is the Member as JSON, with fields
//     that Raft's own message lacks.
//   - [Set]: the membership itself.
//
// # Who calls what
//
// The apply loop opens the Set with the data file. Only the apply loop changes it, by
// [Set.ApplyChange], [Set.SetAttributes], [Set.SetVersion], [Set.SetDowngrade], [Set.Raise] and
// [Set.Replace].
//
// Any goroutine may read the Set at any time. An atomic pointer refers to an immutable state, so
// readers take no lock. They must not modify what they get. The package has no goroutines and no
// mutex.
//
// The Set depends on replicated input only: on no clock, random source or flag of the process. So
// all members hold the same Set at the same position of the log. The largest number of learners is
// a flag, so the change contains it.
//
// # Format
//
// The Set is stored in three buckets of the data file, in the format of etcd:
//
//	members          hex id          → {"id":10501334649042878790,"peerURLs":["http://…"],
//	                                    "isLearner":true,"autoPromote":true,"name":"…",
//	                                    "clientURLs":["http://…"],"isReplica":true}
//	                                   (the last five only when set)
//	members_removed  hex id          → removed
//	cluster          clusterVersion  → 3.8.0
//	cluster          downgrade       → {"target-version":"3.7.0","enabled":true}
//	cluster          changes         → 5
//	cluster          successor       → true
//	                                   (until a cluster with the data of another one has a version)
//	cluster          origin          → 9f3c
//	                                   or, above level 1:
//	                                   format level 2 needs a newer release of coordd; origin 9f3c
//
// The fields autoPromote and isReplica, and the keys changes, successor and origin are not in the format of etcd.
//
// # Format levels
//
// formatlevel.go lists the level that each feature needs.
//
// The [Level] of a cluster never falls. A release must apply nothing after the entry that raises the
// level above its own, and must not open the data that result. One entry may raise the level by
// several steps. A release of level 1 has no such check, and skips unknown entries and rows. So the
// level is written where that release fails:
//
//   - The entry of a [Raise] sets the cluster version to a text that is no version. The old release
//     stops there, whether the entry comes from the leader or from its own WAL after a crash. It
//     stores the text before it stops. [Set.FinishRaise] continues from that state.
//   - The data file has the level in the row origin, where the old release expects a number. etcd
//     ignores this row, so it can still restore snapshots.
//
// # Invariants
//
//   - An id in members_removed never becomes a member again.
//   - The Set and Raft's configuration have the same members in the same roles. If the Set refuses
//     a change, Raft gets a change of nothing in its place. The configuration is never joint.
//   - There is at least one voter as soon as there is a member.
//
// # Numbers of changes
//
// The Set counts the changes that it has applied. A proposer reads the number, checks its change for
// the current members, and proposes it for the next number. If another change gets that number, the
// Set refuses the change with [ErrOutdated]. So a change applies to the members for which it was
// checked, and two operators cannot remove two members at the same time.
//
// # Strict reconfiguration
//
// The functions CheckStarted… and CheckConnected… find changes that could cost the cluster its
// quorum. They are for the option strict-reconfig-check. They compute their result from a list of
// members or from the number of connections. A server calls them before it proposes a change. The
// results are not part of the replicated state.
package member
