// Package embed runs a member of coordd inside a Go program. The command coordd uses it, and so can tests and services
// that need a coordination store of their own.
//
//	cfg := NewConfig()
//	cfg.Dir = dir
//	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
//	node, err := Start(ctx, cfg)
//	if err != nil {
//		return err
//	}
//	go serve(ctx, node.Client())
//	select {
//	case <-ctx.Done():
//	case <-node.Done(): // the member was removed, or its disk has failed
//	}
//	return node.Close() // returns that reason
//
// Calls through [Node.Client] wait until the node is ready. For a larger cluster, set Config.Join and Config.Expect, as
// examples/cluster does.
//
// A node listens only on the URLs in its [Config], and [NewConfig] has none. [Node.Client] calls the node directly, and
// other gRPC clients, such as etcd's, connect in memory with [Node.Dialer]. The nodes of one program can form a cluster
// over an in-memory [Network], or over loopback.
//
// A node logs warnings and errors to the standard error. To change that, set Config.Log or Config.Logger: [FromSlog]
// adapts a logger of log/slog, and zap.NewNop() disables the log.
//
// Importing this package and starting a node change no process-wide state, such as http.DefaultServeMux, flags,
// signals, loggers, or the registries of gRPC and Prometheus. docs/embedding.md has the exceptions.
// One is the file raft.proto in protobuf's registry: generate your own under a longer path. If a dependency has one,
// GOLANG_PROTOBUF_REGISTRATION_CONFLICT=warn prevents the panic, but is not tested.
//
// The details are with these names:
//
//   - Start, shutdown and goroutines: [Node].
//   - Flags, environment variables and files: [Config] and [Load].
//   - Full disks: [IsDiskFull] and [AwaitSpace].
//   - Disaster recovery: [PlanRebuild].
//   - Tests: [NewTestConfig] and package coorddtest.
//   - Migration from etcd: [Start] maps the names of etcd's package embed, and [APIVersion] lists minor differences.
//
// # Your own services and handlers
//
// Config.Services and Config.Handlers share the client listeners, but only some of the member's rules:
//
//   - The limit of connections applies to both. So do TLS, required client certificates and revoked credentials, except
//     on [Node.Dialer]. [Node.Conn] does not reach the services.
//   - A gRPC request may have MaxRequestBytes plus 512 KiB. An HTTP request may have 32 KiB of headers, and has one
//     minute to send its body.
//   - MaxConcurrentStreams and the KeepAlive settings apply only to services.
//   - HostWhitelist and CORS apply only to handlers, and the member answers OPTIONS. Pages of the origins in CORS can
//     use GET, POST, PUT and DELETE with the headers Accept, Content-Type and Authorization. For others, use a port
//     of your own. Pages of all origins can link to a handler, so a GET must change nothing.
//   - Logins, roles, MaxClientCalls, MaxClientRequestRate and the limits of memory apply to neither. Nor do the audit
//     log, Trace, the grpc_server metrics and the log of slow requests.
//
// While the member starts, calls fail with the code Unavailable or the status 503. Later they are served even without a
// quorum, or in quarantine. [Node.Close] ends the services' streams with Unavailable, and calls to the store fail from
// then on. Other requests have 2 s to finish, and 2 s more to return after their contexts are canceled. No handler
// begins after Close has returned.
//
// As on a plain gRPC server, a service gets the address of its caller as a *net.TCPAddr or *net.UnixAddr, and the
// compressors that the program has registered with gRPC apply. So do its codecs, if the service is registered through
// [WithCodecs]. They never apply to the member's own services, nor to a grpc.PreparedMsg, which is always protobuf.
//
// Services can have the interceptors in [Config], but no other server options. They may replace the member's reflection
// service. To pass on an error of the store with its gRPC code, return ToStatus(err) of package api/errs/grpcerr.
// Messages of gogo protobuf need generated Marshal and Unmarshal methods, as gofast writes them.
//
// client.NewFromConn makes a client of the connection that a service or a handler gets. With mTLS, the caller's
// certificate is in peer.FromContext(ctx) for gRPC, and in the field TLS of an HTTP request.
//
// # Relative paths
//
// [Start] and client.New resolve relative paths once, so the program may change its working directory. Paths in AWS_*
// variables must then be absolute, because the S3 library opens those files itself. If a symbolic link changes,
// certificates and secrets follow it, but the data and the WAL stay where they are.
package embed
