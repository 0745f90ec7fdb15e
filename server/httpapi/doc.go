// Package httpapi implements the HTTP endpoints of a member for health checks, versions, metrics and profiles.
//
// This package is not a supported API: programs should use client or embed.
//
// [New] returns an [API]. [API.Handler] is the handler for client listeners, and
// [API.MetricsHandler] that for listeners of --listen-metrics-urls. A [Waiting] has the same handlers for the
// time before there is a member that can answer. The package starts no goroutine and opens no listener.
//
// # Paths
//
//	/health           whether the member is healthy, as JSON (health.go)
//	/livez            whether the process is alive, or should be restarted (checks.go)
//	/readyz           whether the member should receive requests (checks.go)
//	/version          the versions of server, cluster, data file and coordd, as JSON
//	/metrics          the metrics of Config.Gatherer
//	/debug/vars       memory and Raft status, as JSON (vars.go)
//	/debug/pprof/     profiles, if Config.Pprof is set
//	other paths       Config.Gateway and Config.Handlers
//
// /livez and /readyz consist of several checks. Each check also has a path of its own, such as
// /readyz/linearizable_read.
//
// # Access
//
// All handlers apply Config.Access, which refuses web pages of other origins, and host names that a page could have
// chosen. Their server must have gateway.ListenerContext as its BaseContext.
//
// # Patroni
//
// Patroni before 4.0.6 stays at a member that refuses its calls. So it gets errors of the API in a form that moves it
// to another member (patroni.go).
package httpapi
