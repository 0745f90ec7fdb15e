// Package local runs a cluster on one machine, for the command coordd cluster, and causes faults in it.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Run] supervises the members, each of which calls [RunMember]. The following sections describe both.
//   - [RunChaos] causes faults under a load, and checks what its client sees meanwhile (chaos.go).
//
// # Processes
//
// The supervisor is the process that calls [Run]. Each member is a child process of the same program, which calls
// [RunMember]. A member's standard error is its log file. On its standard input it gets questions and the order to
// stop, and on its standard output it answers with its state. So the supervisor needs no credentials, and cannot
// mistake another server at the same port for its member.
//
// Other commands send requests to the supervisor with [Do] and [Cluster.Restore], through a Unix socket in the
// directory of the cluster. Each connection has one request. The supervisor completes it even if its sender is killed,
// so a fault with a duration is always undone.
//
// # Invariants
//
//   - Only the supervisor sends signals, and only to its own children. No process id is stored.
//   - No member outlives the supervisor. A member exits when its standard input ends. Linux also kills it, even if it
//     is paused. Other Unix systems continue a paused member, because its process group is orphaned.
//   - The supervisor holds the lock of cluster.lock, and all members share that of members.lock. A new supervisor
//     waits for both, so it never meets the ports and files of members that are still dying.
//   - A run starts no member unless the ports of all members are free. A member whose own ports are free would
//     otherwise join the cluster that has the other ports.
//   - A member's data are deleted only after it has ended, and after the others have served a linearizable read
//     without it. They then have every acknowledged write.
//   - A restore deletes nothing, and changes nothing until the new data of all members are complete.
//
// # Goroutines and locks
//
// The supervisor has one goroutine for each child, one that accepts connections, and one for each connection. One mutex
// serializes the requests. It is held while a member stops or answers, and both have a time limit. A request releases
// it while it waits for anything else.
package local
