// Package robustness runs three processes of the program under all faults of package faults, for as
// long as requested. It checks what clients observe with package history.
//
// TestStore makes requests to registers and transactions over several keys. It watches from random
// revisions at random members, uses leases, and compacts the history. Before the planned faults, it
// pauses several leaders for longer than an election. TestLocksUnderFaults has four
// kinds of clients that compete for the same locks and elections. Some of them are cut off for
// longer than the TTL of their lease, and continue as if they still held the lock.
//
// TestReplaceAllMembers has all these clients except those of elections. It injects no faults, but replaces all
// members.
//
// At each compaction, the first two tests ask all members for the hash at the compacted revision. The
// hashes must be equal. So a difference is found early, even if a later compaction would remove it.
//
// Without faults, a lease may end at most 8 seconds late. That limit is for a busy machine, and includes the delay of
// watches. If the machine does not permit a fault, the log says that it was replaced or left out. No fault loses writes
// that were not flushed: packages power and sim test that.
//
// A failed test saves plan.txt with the planned faults, faults.txt with the actual ones, violations.txt and locks.txt.
// A violation may be noticed several seconds after its cause.
//
// One seed determines the requests of clients and the plan of faults. The tests print it. The
// timing of processes and links is not determined, so a seed results in the same plan, but not in
// the same run.
//
// # Goroutines
//
// A run has one goroutine for each client, each watch, and each sequence of faults, and one for
// each member that is asked for its hash. All of them end with the context of the run, which also
// ends with the first violation. The final checks begin after that. run.mu guards the members,
// violations and counts, and contents.mu the answers of the members. They are never held together.
package robustness
