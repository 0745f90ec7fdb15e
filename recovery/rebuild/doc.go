// Package rebuild implements disaster recovery as one procedure: [Rebuild] makes a cluster of one member from the best
// data on one machine, and [Rejoin] prepares each other machine to join that cluster.
//
// This package is not a supported API: programs should use client or embed.
//
// Both have three steps. A survey reads the files and asks the other members. A pure function decides: choose and
// check for a rebuild, and admit for a rejoin. Then a swap replaces the files. Package ask says who is at an address,
// and package lineage how two clusters are related.
//
// A survey guesses nothing. The settings come from a preview of the member's start (package embed), and the real state
// machine applies the WAL of a source.
//
// # Terms
//
//   - Source: data from which a cluster can begin: a member's directory, a data file or snapshot, or the archive.
//     It is judged by its contents. The file snapshots.go says which snapshots in a shared --backup-dir are sources.
//   - Covers: one source covers another if it provably has all of its acknowledged writes. Only positions in the Raft
//     log of one origin prove that. Times, revisions and names order nothing.
//   - Succession: a record in a directory or in the archive that one cluster has taken the place of another. Only that
//     lets a rebuild pass over the snapshots of a cluster that has run here.
//   - Salvaged source: the intact WAL of a directory whose data file is damaged, together with a base. That is an
//     intact earlier state, from another source or any timeline of the archive, which this WAL provably continues.
//   - Explicit choice: the operator has named a source or a state, or asked for an undo. Only that gives up writes
//     of a visible source.
//   - Undo: a rebuild from the kept files of the cluster that the member's present one has replaced.
//   - Copy: a cluster for staging or tests, which runs beside that of its source. See copy.go.
//   - Peer info: what a running member answers about itself.
//   - Rule: one reason to refuse, see [Rule].
//   - Objection: the refusal of a rule that lacks proof, which --force overrides.
//   - Kept files: the old files of the member, under a dated name in their own directory. Nothing here deletes them.
//
// # Invariants
//
//   - A source that cannot be read is never treated as missing, and an address that answers unclearly never as down.
//   - A refusal that names --force lists all that the flag overrides. If a replay shows more, the operator is asked
//     again.
//   - Whoever must choose between two clusters sees the keys and times of both, as far as they are known. No advice
//     prefers one of two unrelated clusters that both have writes.
//   - A time can cause an objection to a rejoin. It never chooses a source.
//   - A rebuild cannot see stopped members on other machines. So each rejoin compares the files of its machine with
//     the entry from which the cluster was made. After an undo, these are its kept files.
//   - A state from before the cluster's first key takes both an explicit choice and --force.
//   - The new cluster has none of the old sessions, unless the operator keeps them: see package sessions.
//   - Sources are only read. The new files are complete and durable before an old one moves.
//   - At every moment, a start finds the old member or the new one, or it refuses. It never finds an empty directory.
//   - A directory that Rejoin has prepared joins only the recorded cluster, and never bootstraps or restores.
//
// If only the file member/standing is damaged, a rebuild from that directory loses no key. But that file records
// whether another cluster has replaced this one, so the operator must look for such a cluster first.
//
// # The swap
//
// The data directory and a separate WAL directory may be mount points, so all files move within them:
//
//  1. The new files are built in member.new of both directories. The journal is written there last.
//  2. The directory member gets its dated name. Until now, a start or a second command would discard member.new. From
//     now on, every release refuses to start, since it finds member.new without member, and a second command resumes.
//  3. The files of a separate WAL move to a folder with the dated name, and the journal records that.
//  4. The new WAL moves into place, and then the new directory member.
//  5. What is left of member.new is deleted.
//
// On Linux, root does this with the rights of the member's user, so that no link of that user leads it to other files.
// The path to the data directory itself must be trustworthy.
//
// # Goroutines and locks
//
// For root, the swap and the callbacks during it run on a thread of their own, while the caller waits.
// Questions to members run concurrently, and have ended when a call returns. A shared lock on each directory that is
// read keeps its member from starting. An exclusive lock in member.new keeps two commands from swapping at once.
package rebuild
