// Package inproc calls gRPC services in the same process without a network connection. Services are registered with a
// [Conn] as with a grpc.Server. Generated clients and package client use the Conn as a grpc.ClientConnInterface.
//
// This package is not a supported API: programs should use client or embed.
//
// # Behaviour
//
// A call behaves like one over the network:
//
//   - The interceptors of the server run. They and the handler get the metadata of the caller.
//   - The context of the handler has the deadline of the caller's context and ends with it, but has
//     none of its values.
//   - Errors are converted to status errors with the same codes as over the network.
//   - The caller gets headers and trailers.
//   - Messages are encoded and decoded with package codec, so the two sides share no memory.
//
// There are these differences:
//
//   - The handler of a unary call runs on the goroutine of the caller. If the context ends, the
//     call returns only after the handler.
//   - Call options for the transport, such as compression, are ignored.
//   - The address of both sides is "in-process", unless [Options.Forwards] is set.
//
// # Streams
//
// The handler of a stream runs on a goroutine of its own. The sender of a request waits until the
// handler receives it. Up to 16 encoded responses are queued, of which only one may have 64 KiB or more.
// If the queue is full, the handler waits. The context of a stream ends with that of the caller, when the handler returns, and
// when the Conn is closed.
//
// # Goroutines and locks
//
// There is one goroutine for each open stream. [Conn.Close] ends the contexts of streams, and waits
// for all streams and unary calls. It does not end the contexts of unary calls. Conn.mu guards
// closed and the start of calls, and sent.mu guards the headers and trailers of a call. No other
// lock is taken while one of them is held.
package inproc
