// Package gateway serves the API over HTTP, and has what the HTTP handlers of members and proxies share. It serves the
// v3 API as JSON, with the paths and the format of etcd, and a REST API with keys in paths for scripts and browsers.
// docs/http.md describes both for users.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Gateway] serves both APIs. The following sections describe it.
//   - [Access] keeps out web pages of other origins, and those that use DNS rebinding (web*.go).
//   - [RegisterProfiles] serves Go's profiles (profiles.go).
//
// # The handler
//
// A [Gateway] is an http.Handler. It calls the methods on a connection within the process, so its
// callers have the same permissions, limits and errors as those of gRPC. [Serves] reports which paths
// it has. Handlers before it must check the origins of web pages, also for WebSocket connections. They must
// not clean the paths, because keys can contain "//" and "..".
//
// # Keys in paths
//
// /v1/kv/<key> is a resource with the value as its representation, and the revision of its last change
// as entity tag (keys.go). Changes are transactions that compare this revision. Watchers send
// server-sent events (events.go).
//
// A switch such as prefix may have the value true or 1, or false or 0. A parameter that would have no effect is refused
// (parameters.go). A list has pages (pages.go).
// The path of the next page lacks any path below which a reverse proxy serves the member.
//
// # The v3 API as JSON
//
// The prefix is /v3/, or /v3beta/ or /v3alpha/ for old clients. The table of paths is
// services.HTTPPaths.
//
// Every path is called with POST. The body is the request, and the response is a JSON object.
// Numbers with 64 bits are strings, bytes are base64, and fields without a value are omitted.
// An error is an object with the gRPC code and the message, and the HTTP status belongs to its kind.
// The message is also in the field "error", as it was before etcd 3.6. Ordinary outcomes have a field
// "reason" (reasons.go). Unknown fields are refused, except in requests that can do no harm (decode.go).
//
// Streams are sequences of JSON objects (stream.go). The client can send all requests at once, or
// send them in chunks while it reads responses, for example to cancel a watcher. Each response is an
// object with the field "result", or "error" at the end. When the client disconnects, the stream and
// its watchers end. A stream of watchers also ends after the last of them (watchers.go).
//
// The request {"cancel_request": {"watch_id": "7"}} cancels a watcher.
//
// All paths also accept WebSocket connections, with one object in each message (socket.go). Each message of the
// gateway is one frame (frames.go).
//
// # Callers
//
// A token is sent in the header Authorization, with or without "Bearer". Headers with the prefix
// Grpc-Metadata- become metadata of the call. So do Idempotency-Key, and traceparent and tracestate for traces.
// Quotes around an idempotency key are ignored.
//
// The name in a client certificate is the user for /v1/kv/. Under /v3/, that needs
// Config.CertificateLogin: etcd ignores the name there, so an HTTP proxy may have the certificate of
// a user. Otherwise a request that has nothing else to prove who calls gets an error, unless it logs in.
// Credentials of the secret name their user on all routes, since proxies get a kind without one.
//
// # Memory
//
// Large requests take memory from a budget while they are read (body.go). If there is none, they get an
// error.
//
// A large response takes memory from the budget of the server, and keeps it until the client has read
// the response. The gateway does not decode it (memory.go). It reads the server's buffers in place (wire.go),
// writes the text in pieces of about 32 KiB (pieces.go), and frees each buffer when its text is written. So a slow
// client needs one piece outside the budget. v3json.go has the format of the v3 API, and pairs.go that of /v1/kv/.
//
// Each object of a stream is one chunk of HTTP/1.1, even if it has many pieces (chunk.go). So handlers before the
// gateway must not change the body of a successful response.
//
// # Goroutines
//
// A stream has a second goroutine if its client can send requests at any time. It ends with the
// stream. [Gateway.Close] closes WebSocket connections, which http.Server does not know, and waits
// for their handlers.
package gateway
