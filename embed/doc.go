// Package embed runs a member of coordd inside a Go program. The command coordd uses it, and so can tests and services
// that need a coordination store of their own.
//
//	cfg := embed.NewConfig()
//	cfg.Dir = dir
//	cfg.AutoCompactionRetention = "1h" // or old versions fill the quota
//	node, err := embed.Start(ctx, cfg)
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
//
// The details are with these names:
//
//   - Start, shutdown and goroutines: [Node].
//   - Flags, environment variables and files: [Config] and [Load].
//   - Full disks: [IsDiskFull] and [AwaitSpace].
//   - Tests: [NewTestConfig] and package coorddtest.
//   - Migration from etcd: [Start] maps the names of etcd's package embed, and [APIVersion] lists minor differences.
package embed
