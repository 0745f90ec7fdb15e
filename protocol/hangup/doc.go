// Package hangup follows the connections of a gRPC server, and tells the server whether its client has ended a call or
// a connection.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - A [Conn] records how a connection ends. [ByClient] and [CallByClient] report the result.
//   - [FrameScanner] follows the frames of HTTP/2. h2frame.go also has the frames that a server adds to those of gRPC.
//
// # Proof of a hangup
//
// A lock may be released early only if its holder has ended it, because any other holder still relies on the time
// that it was promised. But gRPC cancels the context of a call in the same way, whoever has closed the connection.
//
// So the package asks for proof. The client has hung up if the server reads the end of the connection, or its reset,
// before the server itself closes it. Every other end is the server's, and whoever closes a connection need not say
// so. That includes timeouts of TCP, revoked certificates, and limits that gRPC enforces. After a GOAWAY of the server,
// no end is proof: the client's library then closes the connection without its program's wish. The exception is
// [Conn.WriteHarmless].
//
// A load balancer that closes or resets the connection cannot be told from the client. So the result may
// only release the lock of an open stream, whose holder sees the stream fail, and never that of a unary call.
//
// The package has no goroutines.
package hangup
