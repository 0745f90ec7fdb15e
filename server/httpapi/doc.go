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
// The handler of client listeners applies two rules (access.go). The Host header of a request
// without TLS must contain a host name on the whitelist. Otherwise a web page could send requests
// to a member with a host name of its own that resolves to the member's address. And responses have
// CORS headers only for the allowed origins. If not all origins are allowed, requests that may change
// something are refused from pages of the others, because a browser would send them without asking. So
// are requests with a client certificate, unless the origin is named.
//
// # Patroni
//
// Patroni before 4.0.6 stays at a member that refuses its calls. So it gets errors of the API in a form that moves it
// to another member (patroni.go).
package httpapi
