// Package boot turns a data directory and the flags of a member into its opened [Storage].
//
// A start has three steps:
//
//  1. [Inspect] reads the [Facts]: which files the directory has. It changes nothing.
//  2. [Choose] derives a [Plan] from the facts and the flags, or refuses. It does no I/O.
//  3. [Run] carries out the plan. It takes the lock of the directory, and checks the facts again.
//
// The facts are names only, since another process may use the files until Run has the lock. Run
// checks the contents: that the WAL and the data file belong together, and that a new member
// replaces no data.
//
// # Invariants
//
//   - A directory with a WAL has a member. The flags for a new member have no effect on it.
//   - A file that cannot be read is never treated as missing. A member that takes itself for new
//     could found a second cluster, or make its cluster replace it.
//   - What a start finds is durable before the member acts on it. A killed process may have left a
//     new name or content only in the cache of the kernel. A power cut would undo it later.
//   - Each step can be interrupted. The next start then continues, or begins again.
//   - A founder begins with the archive only without doubt: the place shows a whole archive with one
//     newest state, this member has replayed it, none of its members has survived, and all founders
//     see the same. Until then nothing binds it, so it goes on by itself when the cause is cured.
//
// Whether the opened member may take part in its cluster is decided later, see internal/forming/standing.
//
// # Goroutines and locks
//
// Run returns when all its goroutines have ended. While it founds a cluster or takes over from etcd,
// it answers other members on the peer listeners. The lock of the directory is held until
// [Storage.Close]. The package has no mutexes.
package boot
