// Package rpc serves the v3 API over gRPC: the services KV, Watch, Lease, Cluster, Maintenance, Auth, Lock and
// Election, and gRPC's health and reflection services. It also serves Locks, Elections, Diagnostics and Calls, which
// have functions that the v3 API lacks.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Services] implements the methods. The following sections describe how it serves a call.
//   - methods.go has a row for each method: who may call it, in which states, and how it is limited and audited.
//   - [AuditLog] records who did what (audit.go).
//   - activity.go counts what clients do, for the call Activity.
//   - [ConnTable] divides the connections that a member may have open among its clients (conntable.go).
//
// # Who calls what
//
// [New] returns the services of one member. It reaches the member through [Node] and the small
// interfaces in it, so this package does not import package server. [Services.NewServer] returns a
// gRPC server with all services registered. The caller may serve it on several listeners.
//
// Programs in the same process can call the methods of the services directly, without gRPC. They
// get the errors of package errs.
//
// A service checks the form of a request (package apply/check), calls the node, and completes the
// header of the response. The node sets the revision of the operation. This package sets the
// cluster id, member id, term and leader, and the current revision if the node has set none. It
// does not change the headers inside a transaction's response. Some responses have no header.
//
// # What happens in each call
//
// This package wraps the handler of each method before it registers the service (interceptor.go).
// The wrapper has the task of a chain of interceptors. It looks up everything that depends on the
// method only once, at registration, and a call allocates nothing for it. In each call:
//
//  1. The state of the member may refuse the call (refusal.go, cutoff.go). Otherwise the wrapper
//     finds out who calls (callers.go), if authentication is enabled.
//  2. gRPC decodes the request.
//  3. The wrapper counts the call (metrics.go).
//  4. The limits for one client may refuse the call (clients.go).
//  5. The gate checks whether this member can answer the call (gate.go).
//  6. The wrapper checks what the caller needs for the method (callers.go).
//  7. The service answers.
//  8. The wrapper translates its error to a gRPC status.
//  9. The wrapper counts the status code, and logs the call without values if it was slow
//     (slow.go). The audit log gets a line (audit.go).
//
// The gate refuses a call in these cases:
//
//   - The cluster has no version yet.
//   - This member is a learner and no replica, and so may not answer the method.
//   - The metadata "client-api-version" is not valid UTF-8.
//   - The metadata "hasleader" is "true", and there is no leader. Such a call first waits for the end
//     of a handover, because errs.ErrNoLeader is final for the watches and writes of etcd's client.
//
// The wrapper does not recover panics. A panic means a broken invariant, and continuing could
// damage data.
//
// A stream with the metadata "hasleader" ends when the cluster has had no leader for some time
// (leader.go). The cause is errs.ErrNoLeader.
//
// # A member that is cut off
//
// A voter that no leader answers refuses calls that need one (cutoff.go), and ends streams of
// renewals (leader.go). It decides before the service sees a call, so a refused write was never
// proposed. The member often cannot know whether others serve. So the rule depends on the caller,
// and on [health.Contact]:
//
//   - Calls and streams with "hasleader" get errs.ErrNoLeader from CutOff on.
//   - etcd's Go client repeats refused calls at its next endpoint, so it is refused from CutOff on.
//     Each refusal is delayed, since the client would spend its attempts within a short loss of the
//     quorum. While the member is Adrift, new calls wait here, where they can still be refused.
//   - That client's renewals and logins are refused from Adrift on. It renews after a third of the
//     TTL, and pauses for 500 ms before each new stream. So CutOff is too late for a lease of 5 s.
//     A wrong guess delays a renewal by that pause. Most of its renewals have "hasleader", but
//     they get a refusal until CutOff, because errs.ErrNoLeader is final for some of its callers.
//   - Other clients may repeat nothing. They wait as usual until the member is LeftOut.
//
// Watches without "hasleader" stay. Their revision may be compacted, so a move could end them.
//
// If the whole cluster has no quorum, the writes and logins of etcd's Go client fail after 7 to 9 s. Its reads, lease
// grants and revokes wait until about their deadline.
//
// # Connections that make room
//
// Near the limit of open files, the [ConnTable] chooses idle connections. Their clients get a GOAWAY frame (ping.go).
// Calls that cross it are served, except Lock and Campaign with the lease 0. Their session would belong to a connection
// that its client is about to close. The session of a Hold stream belongs to the stream, which keeps the connection
// open.
//
// # A member that is slow
//
// While [health.State] has Slow, the member refuses unary calls for data from other machines (detour.go). It serves
// streams, of which etcd's client does not repeat all, and logins and the reads of operators. It also serves
// connections with locks, since those cannot move.
//
// A starved member is as slow to refuse as to answer. So it also dismisses the connection. etcd's client connects
// again at once, and uses only the other members until the handshake ends. The member therefore delays one handshake
// from that host. Other connections, such as those of probes and operators, do not wait. A wrong guess delays one of
// them by detourTime, and costs the client one more refusal.
//
// # Permissions
//
// methods.go has a row for each method. A method without a row is refused. A row
// does not have the keys: they are checked where they are read or written, by the node, by the watch
// hub and by package apply. The context carries the caller there (package auth).
//
// Rights can change during a call. So the need is checked again before a response is sent that may be
// newer than the change, and before each message of a stream. A watcher is cancelled when its caller
// loses the right to its range. Requests for watchers may come long after the stream was opened, so
// the credentials of the stream are verified for each of them.
//
// While authentication is disabled, a unary call costs one atomic load for all of this. If
// authentication is enabled during a call, so that the call is refused for lack of credentials, the
// wrapper reads the credentials and repeats the call.
//
// # Reads without decoding
//
// The store keeps key-value pairs as encoded messages. KV.Range copies each of them once, into the
// buffer that gRPC sends (rows.go). It decodes none of them. A short response gets memory of
// exactly its size. A long response consists of pooled pieces, which gRPC returns when they are
// sent. RangeStream uses the same buffers.
//
// # Memory of responses
//
// A request of a few bytes can ask for gigabytes. So a response of more than a few kilobytes takes
// its memory from a budget (package pkg/budget), and returns it when gRPC has sent the response.
// Only writes that return a single pair do not. If the budget is used up, the read waits for memory
// and starts again (fit.go). Clients take turns, and a client that does not read its responses is
// disconnected while others wait (answers.go). A response that is larger than the limit for one call
// is refused with errs.ErrResponseTooLarge. Without Config.MaxResponseBytes, one single range at a
// time may exceed that limit, since clients such as Kubernetes cannot ask for less.
//
// A transaction that writes cannot wait while it is applied. So it reserves the memory of its
// response before it is proposed, and may be refused then. If the response has grown since and no
// longer fits, the error says that the transaction was applied.
//
// The streams of HTTP clients count in the budget, too (httpstream.go): snapshots, observed elections, and the events
// on which a watcher catches up or that exceed its queue. Such a stream waits for memory, and is never refused. Its
// next responses wait until the gateway has written the previous ones.
//
// With Config.MemoryBytes, puts and transactions also wait for memory before they are read (intake.go).
//
// # Goroutines
//
// gRPC runs each call in a goroutine. Stop of a server from NewServer returns when the goroutines of
// all calls have ended. The goroutine of a stream sends its responses. These others end with the stream:
//
//   - A watch stream has one that receives.
//   - A stream of batches has one that receives, and a worker for each open call, at most 2,048.
//   - A stream of renewals has one that receives, and one for each renewal that waits for another
//     member or for the log, at most 2,047.
//   - A snapshot has one that reads the file, and a watch of the health service one that runs it.
//
// One goroutine checks for a leader while any stream requires one. A connection with lock sessions has
// at most two that write a ping. They wait until the client reads, or until the connection ends.
//
// # Stopping
//
// A silent client can delay two things. A handler that sends may wait for flow control until its
// connection is closed, even if its context has ended. So it must not hold anything that the member
// needs to stop, such as a read of the data file. And Stop waits for connections that have not
// completed the HTTP/2 handshake. So the caller must close them first ([Connections.Cut]).
package rpc
