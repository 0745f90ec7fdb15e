// Package applyloop runs the loop that feeds committed Raft entries to the state machine, and so keeps a member's copy
// of the replicated data. Its [Loop] applies committed entries, and its [State] lets all other goroutines read the
// result.
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// The machine is the apply.Machine of the current data file. A snapshot that Raft has accepted is installed. Data
// that are wrong are replaced, without Raft, see [Loop.Replace]. Both put a new machine in the place of the old one.
//
// The backend records damage of the data file. [State.Trusted] derives from it whether this member serves. A machine
// that damage has stopped still follows the log, until its data are replaced.
//
// Between entries, the loop compacts in steps. One function, decideRemoval, sets the size of each step, or names the
// reason to wait, which the log and [Loop.CompactionWait] show. No wait changes what clients read.
//
// The loop has a timer only while work remains, see Loop.busy, or a change waits for its commit. Other parts
// rest until [State.Changed] wakes them.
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
//
// The loop waits for the disk only if the tail is full, when 100,000 outcomes of writes are not in the data file yet,
// when the origin or the format level changes, and when it installs a snapshot. Calls that need everything in the
// file, such as snapshots and physical compactions, wait for the committer on their own goroutines. Entries that
// change nothing cause no commit. After many of them, the position is committed alone, so that the WAL can be released.
package applyloop
