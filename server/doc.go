// Package server assembles a member of a cluster from its parts, runs its requests, and stops it in order. A [Node] has
// the operations that the gRPC services, the HTTP pages and the in-process client call.
//
// This package is not a supported API: programs should use client or embed.
//
// # Start and stop
//
// Read these files in this order:
//
//	lifecycle.go  the steps of the start and of the stop, each with its reason
//	assemble.go   the stages that create the parts: storage, Raft, requests, cluster, maintenance
//	cycles.go     the five cycles in which a part calls one that is created later
//	loops.go      the goroutines, and the order in which they make the member ready
//
// # Parts
//
// Each part is a type that owns its state, and declares what it needs of the others. This package connects them, in
// the files named below or in raft.go. These parts run requests:
//
//	Keys                  checks reads and writes of keys (kv.go), and dates their revisions (times.go)
//	lessor.Lessor         manages the leases; Leases checks what callers may do with them (leases.go)
//	Contents              reads the whole data file: checksums and snapshots (contents.go)
//	access.Access         verifies the credentials of callers (users.go)
//	authorizer            decides on this member what callers may do (authorizer.go)
//	request.Proposer      replicates requests and returns their results
//	request.ReadIndexer   makes local reads linearizable
//	applyloop.Loop        applies committed entries, and installs or replaces the data (applier.go)
//	applyloop.State       lets the other parts read the data
//
// These make the member a part of its cluster:
//
//	boot.Storage          opens the data directory, or creates a member there (bootstrap.go). It can turn
//	                      a member into a cluster of its own
//	peerNetwork           reaches other members by their addresses (network.go)
//	peerService           answers the requests of other members (peers.go)
//	membership            connects to the other members, and publishes this one (members.go)
//	admission.Controller  lets Raft run when this member may take part, and stores its addresses (admission.go)
//	admission.Failover    times the election after the process of the leader has ended
//	leader.Tracker        records the current leader
//	leader.Handover       transfers the leadership to another voter
//	leader.GrayDetector   lets the fittest voter lead, and finds sick voters and links (grayfailure.go)
//	snapshots             exchanges data files with other members, at the rate of a peer.TransferPacer (snapshot.go)
//
// These look after the data:
//
//	space.Quota           enforces the quota of the data file (space.go)
//	space.Defragmenter    returns free space of the data file to the file system (space.go)
//	space.QuotaCounter    counts the bytes of prefixes with a quota while this member is the leader (quotas.go)
//	retention             compacts the history automatically (compaction.go)
//	integrity.Checker     compares the data of the members while this member is the leader (integrity.go)
//	integrity.Scrubber    finds data that have changed on the disk
//	integrity.Repairer    replaces the data of this member if they are wrong (integrity.go)
//	backup                saves snapshots at intervals (backup.go)
//	backup.Archiver       writes the continuous archive while this member is the leader (archive.go)
//
// These observe the member:
//
//	health.DiskWatchdog   finds disks that hang (health.go)
//	health.State          decides what the member serves and reports (health.go)
//	health.Monitor        passes changes of that state to watches, waiting requests and the program
//	reporting             describes this member, and collects the reports of the others (describe.go)
//	metrics               measures the other parts for Prometheus (metrics.go)
//
// # Requests
//
// [Keys] checks the permissions, the cost and the space of a write, and passes it to request.Proposer. If the caller
// stops waiting, the request may still be applied, so the outcome of the failed write is unknown.
//
// If the quota of a prefix may refuse a write, the member catches up and runs the checks between two batches, so the
// values reach no WAL. A refused write with an id gets a stand-in in the log: a small, malformed put with that id. Its
// stored rejection keeps late attempts from running.
//
// A serializable read uses the published state at once. A linearizable read first waits in request.ReadIndexer.
//
// A member that lags does not know the latest permissions. Before it refuses a request, it catches up and checks
// again. It may still answer a serializable read whose permission was revoked, but only from data of the same age.
//
// # New members
//
// With Config.Join, a member without data first finds or founds its cluster (package boot). Meanwhile it
// answers only the questions of others in the same state.
//
// A member without data may be new, or it may have lost its files. In the second case it must not
// vote again. So it asks the other members before its Raft runs, see package cluster/splitbrain.
//
// The same package quarantines a member if another cluster has taken its place, or if it is a copy.
//
// # Snapshots
//
// A member that is too far behind receives the leader's whole data file. The peer layer stores the
// file, and Raft restarts the WAL at its position. The apply loop then opens the file with
// apply.Open, as at the start of a member, and replaces one pointer. Reads of the old machine
// finish on the old file. A snapshot that Raft refuses is deleted.
//
// # Goroutines and locks
//
// Open starts the loops in loops.go. CPU and goroutine profiles have their names in the label "loop", which
// "go tool pprof -tags" lists. The first error of a loop stops the member. One more goroutine stores each received
// snapshot. Another keeps the turn of a costly write whose caller has given up, until the member has caught up or
// stops, or the request times out.
//
// A loop without work waits for an event, such as applyloop.State.Changed, and has no timer, see clock.Ticker. Some
// loops never rest, among them Raft's tick and the checks of health, gray failures, other members and free space. They
// tick at the same moments (clock.InStep), so they wake an idle process once.
//
// Close waits for the loops, but not for a read or a backup on a disk that hangs.
//
// No mutex of this package is held during a blocking call of another package.
package server
