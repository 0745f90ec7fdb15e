// Package client is the Go client for coordd, etcd and other servers with the v3 API, with retries and failover between
// members. It works over the network and inside one process.
//
//	c, err := client.New([]string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
//		return err
//	}
//
// Any number of goroutines may use a [Client]. Create one for the lifetime of the program. Keys and
// values are strings of arbitrary bytes. Responses are the messages of package rpcpb.
//
// # Endpoints and failover
//
// The client has one connection to each endpoint. A call goes to the next healthy endpoint in turn. It does not
// wait for one that is still connecting for long if another one is connected.
// An endpoint is set aside when connections fail, or when it has no leader, is a learner, is silent
// or is slow. It returns when it serves probes again. If all endpoints are set aside, the client
// uses them anyway.
//
// A probe is a linearizable read of the list of members, without a token. When a call is late or
// the next event of a watch is overdue, the client probes that endpoint, and then another one. The
// first is slow if its probe takes four times as long, and 50 ms more. Then its watches and renewals
// move. So do its reads, and small writes that run exactly once, up to a tenth of all calls. If it
// serves no probe for 2 s, all calls move that can be repeated, including waits for locks. If the
// other endpoint is no better, nothing moves. [WithIdleChecks] is about watches without events.
//
// A slow endpoint returns after four quick probes in a row, or up to 32 after relapses. A client that only watches
// sends a probe when the next event is a second overdue. While nothing arrives, that interval doubles up to a
// minute. The commands and the gRPC proxy limit it to a second. Pings find a dead machine within 13 s.
// With authentication, members count probes as refused calls.
//
// Waits of concurrency.Mutex and concurrency.Election leave a slow endpoint with the watches. Those of
// concurrency.Semaphore and [Client.Lock] leave a silent one, and keep their place if they have a lease. Where
// writes cannot be sent again, a Lock with a lease leaves only an endpoint that is silent or has no leader, and may
// lose its place. Only such an endpoint loses the Hold streams and snapshots that pass through the gRPC proxy.
//
// A single response may also get lost. So an attempt that can be repeated ends after
// [RetryPolicy].PerTry. Pings close a dead connection that has calls in flight ([WithKeepAlive]).
//
// # TLS
//
// Endpoints of the form https:// use TLS. [WithTLSFiles] sets the authority of the servers and the
// certificate of the client. The client reads these files again for each new connection, so they can
// be replaced while the program runs. docs/tls.md explains how to make them.
//
// # Retries, and writes with an unknown outcome
//
// Reads, and writes that may safely run twice, are repeated until they get a response or their
// context ends. The waits between attempts increase. By default there is no other limit, so use a
// context with a deadline for every call. Its error then also names the last failure. While no endpoint serves the
// client, the logger of [WithLogger] gets a warning with the reason after 5 s, and then every minute. If an error can
// also have its cause in the request, such as HTTP 500 from a proxy, each endpoint is tried once.
//
// Put, Delete and every Txn that can write run exactly once. Each has an id, and the cluster remembers its outcome.
// So the client repeats an interrupted write like a read, and gets the first result. That is not possible in these
// cases:
//
//   - The context ends, [RetryPolicy].MaxAttempts is reached, or the client is closed.
//   - The endpoint is etcd, coordd grpc-proxy or a cluster below format level 3, or the client uses [NewFromConn]
//     with a connection of the program.
//   - The program has set an idempotency key, and so repeats the write itself.
//   - Between two attempts, the cluster was restored or recovered, or the response was compacted
//     (errs.ErrResponseGone).
//   - A member refuses the second attempt.
//   - The cluster has dropped the result. It keeps the last result of each of about 60,000 writers.
//
// Then these writes run at most once, as Compact and membership changes always do. They are repeated only if the
// server certainly did not run them: the request was never written to a connection, or the server refused it.
// Otherwise the error satisfies
//
//	errors.Is(err, client.ErrUnknownOutcome)
//
// Then the write may have been applied, or may still be applied later. To find out, read the key,
// or make the write a Txn with a condition on the ModRevision. After any other error, the write was
// not applied and will not be.
//
// # Batches
//
// While the client has many small reads and writes of keys, it sends them to each member in batches, which takes less
// processor time on both sides. No call waits for a batch to fill, or for another call. Such writes go to the
// leader, and such reads go to the endpoints in turns of 256. [WithoutBatches] turns batches off.
//
// These calls are always plain ones: requests above 16 KiB, reads of ranges, and writes that return pairs. A read whose
// response exceeds 16 KiB is sent again as a plain call. Reads then stay plain until none has been that large
// for 10 s. If a proxy cuts the stream, the client sends its calls again as plain ones in the same attempt.
//
// Calls are also plain ones with [WithGRPC], with lower limits of sizes than 512 KiB for requests or the default for
// responses, with gRPC metadata in their context, and at servers without batches.
//
// Writes and batches use the gRPC service coordd.Calls. If a proxy refuses that service, or drops the metadata
// coordd-write-bin, the client uses the service KV. A proxy sees batches as one long call, and the client adapts to
// its limits.
//
// # Errors
//
// Errors of the server are values of package errs, for example errs.ErrCompacted. Test for them
// with errors.Is. Other failures are a [*CallError], which contains the endpoint and wraps a
// context error, an error of package errs, or a gRPC status error.
//
// # Authentication
//
// With [WithCredentials] the client logs in for its first call, and again when a server refuses its
// token. Watches, keepers and waits for locks continue. [WithCredentialsFrom] is for passwords that
// change while the program runs.
//
// # Watches
//
// All watchers of a client share one stream, except those with [WithOwnStream]. After an interruption, a [Watcher] resumes from the
// next revision, so it returns every event exactly once. The events of one revision are always in
// one response. A slow reader does not delay other watchers. When its buffer is full, the client
// cancels the watch on the server, and resumes it when the reader has emptied the buffer.
//
// # Leases
//
// [Client.KeepAlive] renews a lease three times in each time to live. All leases share one stream,
// which moves between endpoints. A keeper ends when the server reports that the lease does not
// exist. With [EndWhenUnconfirmed] it also ends as soon as the lease may have expired, which is
// what the holder of a lock needs.
//
// # Goroutines
//
// Close waits for all goroutines of the client. There are a sender and a receiver for the watch
// stream while there are watchers, the same for the keepalive stream while there are leases,
// and for each stream of batches, two for each endpoint that is being checked, up to two for each
// request of [Client.Lock], and one for [WithAutoSync].
//
// Client.mu, tracked.mu and pool.mu are taken last. watchMux.mu is taken before Watcher.mu, and leaseMux.mu
// before Keeper.mu.
package client
