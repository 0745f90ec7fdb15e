// Package admission takes a running member into its cluster, and keeps it there.
//
// Package internal/forming/standing decides whether the member may take part. A [Place] supplies the facts for that
// decision and carries it out: Raft runs only after the first permission. It also starts the first election, stores
// changed addresses, and explains why the member is not ready. A [Failover] replaces a leader whose process has
// ended.
//
// # Order
//
// The peer layer and Raft call a Place, and it calls them. So it is built in two steps: [New] needs only the opened
// files, and [Place.Connect] adds the parts that were built with it. Nothing runs in between.
//
// # Goroutines and locks
//
// The package starts no goroutines. The member runs each of [Place.Loops] and [Failover.Run] on one of its own.
// There are no locks: the fields that change are atomic, or are channels.
package admission
