// Package whole tests whole members under faults, in virtual time. It covers what the simulation
// replaces or leaves out: package peer, the gRPC services, package embed, our client and etcd's.
//
// A seed starts three or five members as a testnode.Group. All connections pass testbed.Links, in
// memory. Clients read and write registers, watch them, and compete for one lock. A sim.Record draws
// their requests, and checks the answers as in the simulation.
//
// # Faults
//
// A seed plays a few episodes, one after another. Each has one of the faults, which strikes the leader
// or a random member. In some episodes, a second fault strikes the links of any member. Connections
// of clients stall and break all the time, so that answers are lost and requests arrive late.
//
// # Progress
//
// The checks of histories would accept a cluster that serves nobody. So the test also demands:
//
//   - Our client answers each call that waits long enough, unless it could get no id for a write.
//   - Our client ends a watch only after a compaction.
//   - While one member is down, cut off or slow, our client writes, and all its watches get the event.
//   - While connections can be opened in only one direction, each member writes and renews a lease.
//   - After the faults, that holds for all members and clients, and each kind of lock is acquired.
//
// # Limits
//
// A seed determines the faults and the requests, but not the order of goroutines, election timeouts,
// or the pauses and ids that clients draw. There is no TLS and no authentication. Disks never fail
// or delay: a slow member has slow links, and a crashed member stops in order behind broken links.
//
// A member may take a virtual minute to make progress, so the test finds hangs but no slow failover. A seed that hangs
// ends the run with all stacks. Look there for a goroutine in the bubble that is not "durable".
//
// # Goroutines
//
// The goroutine of the test plays the faults, and alone changes the fields of a run. Each loop of
// the load has a goroutine and a source of randomness of its own.
package whole
