// Package admission takes a running member into its cluster, and keeps it there.
//
// This package is not a supported API: programs should use client or embed.
//
// Package cluster/splitbrain decides whether the member may take part. A [Controller] supplies the facts for
// that decision and carries it out: Raft runs only after the first permission. It also starts the first election,
// stores changed addresses, and explains why the member is not ready. A [Failover] replaces a leader whose process has
// ended.
//
// # Order
//
// The peer layer and Raft call a Controller, and it calls them. So it is built in two steps: [New] needs only the
// opened files, and [Controller.Connect] adds the parts that were built with it. Nothing runs in between.
//
// # Failover
//
// The process of the leader counts as ended if its connections have closed and its peer URL refuses new ones. A
// firewall that resets and refuses all its connections has the same effect. The quick election needs format level 3
// and pre-vote. A new leader adds a quarter of the election timeout to each lease, so that none expires early. It
// delays revokes by up to 250 ms and one heartbeat.
//
// Writes pause for one to two election timeouts instead if the leader's disk hangs, if votes are split, if the limit
// for moves in package leader applies, or without pre-vote.
//
// # Addresses
//
// A member that starts at a new address stores it in the cluster. The stored address stays if the others still reach
// it there, if the member cannot reach itself at the new one, or if a local address would replace one in the network.
// For a guessed address, package cluster/ownaddr decides when the member gives up the stored one.
// After each start, the member also tests whether a stored address reaches it, because a moved member may be a clone.
// It repeats that if the others list it at a newer address, because a clone may have replaced it.
//
// # Goroutines and locks
//
// Only questions have goroutines in this package. The member runs each of [Controller.Loops]
// and [Failover.Run] on one of its own. There are no locks: the fields that change are atomic, or are channels.
package admission
