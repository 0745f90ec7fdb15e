// Package client is the Go client for coordd, etcd and other servers with the v3 API, with retries and failover between
// members. It works over the network and inside one process.
//
//	c, err := client.New([]string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
//	defer cancel()
//	if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
//		return err
//	}
//
// Create one [Client] for the lifetime of the program. Any number of goroutines may use it. Keys and values are strings
// of arbitrary bytes. Responses are the messages of package rpcpb.
//
// By default, a call is retried until its context ends, so give every call a deadline. Put, Delete and Txn run exactly
// once where the cluster supports that, and otherwise at most once. If the client cannot tell whether a write was
// applied, the error is [ErrUnknownOutcome].
//
// Errors of the server are values of package errs, such as errs.ErrCompacted. Test for them with errors.Is. Other
// failures are a [*CallError], which contains the endpoint and wraps the cause.
//
// The details are with these names:
//
//   - Compare-and-swap: [Client.Txn].
//   - Watches: [Client.Watch] and [Watcher].
//   - Leases: [Client.Grant] and [Client.KeepAlive].
//   - TLS, for https:// endpoints: [WithTLSFiles]. docs/tls.md explains how to make the CA and the certificates.
//   - Authentication: [WithCredentials].
//   - Failover, retries and batches: [Client], [RetryPolicy] and [WithoutBatches].
//
// Package concurrency has distributed locks and leader election.
package client
