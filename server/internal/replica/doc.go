// Package replica keeps a member's copy of the replicated data. Its [Loop] applies committed entries, and its
// [State] lets all other goroutines read the result.
//
// # Terms
//
// The machine is the apply.Machine of the current data file. A snapshot that Raft has accepted is installed. Data
// that are wrong are replaced, without Raft, see [Loop.Replace]. Both put a new machine in the place of the old one.
//
// Between entries, the loop compacts in steps. It may postpone the removal of the compacted rows (postpone.go), or
// pause it while the WAL is delayed (yield.go). Neither changes what clients read.
//
// # Invariants
//
//   - Only the goroutine of [Loop.Run] writes the machine, or puts another one in its place.
//   - The effect of an entry can be read before its caller gets the result.
//   - Reads of an old machine finish on the old file. A read that fails because that file was closed is repeated on
//     the new one. So users of this package never check whether the machine has changed.
//   - The data file is never ahead of the WAL, and the WAL is released only up to the position of the data file.
//
// # Goroutines and locks
//
// Besides that of Run, one goroutine for each old machine waits for its readers and closes it. Another
// one completes the check of the data file after the start, and saves the index. Files are deleted by
// the jobs of Options.Jobs, so that the loop does not wait for that. There are no locks: State consists of atomic
// values, and everything else belongs to the loop.
package replica
