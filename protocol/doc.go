// Package protocol defines the names, limits, formats and rules on which clients, proxies and members must agree.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - protocol.go and claims.go have the names and limits.
//   - The files batch*.go define Calls.Batch, the stream that carries many calls in one message.
//   - [EncodeIdempotencyKey] carries an idempotency key in gRPC metadata (idempotency.go).
//   - [Slow] decides whether one member is slower than another (slowness.go).
//   - [Undecoded] lets a caller in the same process receive responses without decoding them (undecoded.go).
package protocol
