// Package server assembles a member of a cluster from its parts, runs its requests, and stops it in order.
// A [Node] has the operations that the gRPC services, the HTTP pages and the in-process client call.
//
// # Parts
//
// Each part is a type that owns its state, and declares what it needs of the others:
//
//	boot.Storage         opens the data directory, or creates a member there (bootstrap.go). It can turn
//	                     a member into a cluster of its own
//	peerNetwork          reaches other members by their addresses (network.go)
//	proposer             replicates requests and returns their results (propose.go)
//	replica.Loop         applies committed entries, and installs or replaces the data (replica.go)
//	replica.State        lets the other parts read the data
//	readIndexer          makes local reads linearizable (read.go)
//	rights               decides on this member what callers may do (rights.go)
//	access.Access        verifies the credentials of callers
//	Keys                 reads and writes keys (kv.go), and dates their revisions (times.go)
//	Contents             reads the whole data file: checksums and snapshots (contents.go)
//	handover             transfers the leadership to another voter (handover.go)
//	admission.Place      lets Raft run when this member may take part, and stores its addresses (admission.go)
//	admission.Failover   times the election after the process of the leader has ended
//	space.Quota          enforces the quota (space.go)
//	space.Defragmenter   returns free space of the data file to the file system (space.go)
//	snapshots            exchanges data files with other members (snapshot.go)
//	integrity.Checker    compares the data of the members while this member is the leader (integrity.go)
//	scrub.Scrubber       finds data that have changed on the disk
//	repair.Repairer      replaces the data of this member if they are wrong (integrity.go)
//	retention            compacts the history automatically (compaction.go)
//	backup               saves snapshots at intervals (backup.go)
//	archiver.Archiver    writes the continuous archive while this member is the leader (archive.go)
//	lessor.Lessor        manages the leases; Leases checks what callers may do with them (leases.go)
//	membership           connects to the other members, and publishes this one
//	fitness.Judge        lets the fittest voter lead, and finds sick voters and links (fitness.go)
//	stall.Guard          finds disks that hang (health.go)
//	health.State         decides what the member serves and reports (health.go)
//	health.Monitor       passes changes of that state to watches, waiting requests and the program
//	reporting            describes this member, and collects the reports of the others (describe.go)
//	leadership           records the current leader (leadership.go)
//	peerService          answers the requests of other members (peers.go)
//
// # Writes
//
// The proposer gives a request an id, encodes it once and passes it to Raft. Its caller waits for
// the id in package wait. The apply loop of every member applies the committed entry. That of the
// proposing member also returns the result to the caller. If a caller stops waiting, its request
// may still be applied, so the outcome of the failed write is unknown.
//
// A request that was lost with its leader is proposed again, and still applied only once. Package
// raftnode explains why that is safe: once this member has applied an entry of a newer term, but
// not the request, the old proposal will never be applied. The request keeps its id. So after the
// loss of a member, only the callers of that member do not know the outcome of their writes.
//
// # Reads
//
// A serializable read uses the published state at once. A linearizable read first joins a round.
// All readers of a round share one ReadIndex request, and continue when the member has applied the
// returned index. A round begins after the previous one has ended, and after all of its readers
// have arrived.
//
// # New members
//
// With Config.Join, a member without data first finds or founds its cluster (package boot). Meanwhile it
// answers only the questions of others in the same state.
//
// A member without data may be new, or it may have lost its files. In the second case it must not
// vote again. So it asks the other members before its Raft runs, see package internal/forming/standing.
//
// The same package lets a member stand aside if another cluster has taken its place, or if it is a copy.
//
// # Snapshots
//
// A member that is too far behind receives the leader's whole data file. The peer layer stores the
// file, and Raft restarts the WAL at its position. The apply loop then opens the file with
// apply.Open, as at the start of a member, and replaces one pointer. Reads of the old machine
// finish on the old file. A snapshot that Raft refuses is deleted.
//
// # Goroutines
//
// docs/architecture.md lists the goroutines that Open starts. Close waits for all.
//
// # Locks
//
// No mutex of this package is held during a blocking call of another package. readRounds.mu guards
// the round that new readers join, and leadership.mu the current leader.
package server
