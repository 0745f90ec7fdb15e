// Package standing decides whether a member belongs to the real cluster.
//
// Raft assumes that no member forgets anything, and that a cluster is founded once. Operators break both
// assumptions: they wipe disks, return old copies, and recover a cluster whose other members boot later. So a
// member asks the others who they are, before its Raft runs and for as long as it runs. One pure function,
// decide, turns its own state and their answers into a [Verdict]. The table rules decides about a rival, and
// docs/recovery.md has a row for each of its rules.
//
// # Terms
//
//   - Card: what a member answers about itself.
//   - Kin: a member with our cluster id and origin, whose committed entries agree with ours. A member and its
//     kin are a side.
//   - Fork: a side with our cluster id and origin that has committed other entries. See [History].
//   - Rival: another side that claims our place. It is a fork, lists our address, or is a related cluster at
//     the address of one of our members. Other clusters affect nobody.
//   - Successor: a cluster that recover, restore or --force-new-cluster has made of the data of its predecessor.
//   - Intruder: a side that is no successor, and consists of a minority of the members of its rival.
//   - Twin: another process with our cluster id, origin and member id. Of two twins, the one at the stored
//     address is the original, and the other one is a copy. The kin with the most changes knows that address.
//   - Evidence: an answer from an address in our settings or data, or from a caller with a verified
//     certificate. A caller with our id and origin counts, too, since Raft accepts its messages anyway. So does
//     a caller in whose cluster we are an intruder.
//   - Floor: the highest index that kin had committed when this member started. With a shorter log, the
//     member votes but does not campaign.
//
// # Invariants
//
//   - A side that has a leader and has acknowledged writes since its start never yields, unless it is an intruder.
//   - A side that can have a quorum and has writes never yields to an intruder.
//   - A directory that has met its original is a copy until an operator overrules that. It sends and receives no
//     messages of Raft, and its card counts for no decision of others.
//   - A member stores a twin before it reports it, so it remembers each twin that an operator has seen.
//   - An answer that is no evidence holds back only a cluster that clients have never changed.
//   - A member is removed only if kin list its id among the removed ones.
//   - A rival has a leader only if it has confirmed that with its quorum during the question.
//   - A member answers questions before it asks its own. So of two sides that start together and know the
//     other's addresses, at least one sees the other.
//   - Silence ends nothing. The card of the rival to which a member has yielded is stored, and counts as an
//     answer in each later decision.
//   - No verdict changes the WAL or the data file.
//
// Sides that cannot reach each other cannot know of each other, and neither can twins. So a copy that has never met
// its original acts as a member that has moved.
//
// # Files
//
// The file standing in the member's directory is a line of JSON after its CRC-32 in hex, see record. It is not
// replicated, and a release that does not know it ignores it. The empty file overrule is an operator's
// order, which the member carries out and deletes.
//
// # Goroutines and locks
//
// [Keeper.Run] owns the record and makes all decisions. Each question has a goroutine, which ends with its
// round. Others read the result from an atomic pointer. History.mu guards the spans, and callers.mu the
// addresses of callers. Neither is held during a call of another package.
package standing
