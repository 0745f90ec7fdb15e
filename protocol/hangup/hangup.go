// Package hangup tells a server of gRPC whether its client has ended a call or a connection.
//
// This package is not a supported API: programs should use client or embed.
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

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Relayed is a key of gRPC metadata. With it, a proxy says that the end of the call, or of its connection, is no proof.
// The proxy releases a lock with a request when its own client hangs up.
const Relayed = "coordd-relayed"

// ErrNotByClient is the cause of an end that the client may not know of.
var ErrNotByClient = errors.New("the call or its connection has ended, but not by its client")

// ByClient reports whether ctx has ended because the client wanted that: it was canceled without a cause, or its
// deadline has passed. A server that ends a context must give a cause.
func ByClient(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded)
}

// CallByClient reports whether the client has ended a call. conn is [Conn.Alive] of its connection, or nil if that is
// not known.
func CallByClient(call, conn context.Context) bool {
	return ByClient(call) && (conn == nil || conn.Err() == nil || ByClient(conn))
}

// Settle waits until [CallByClient] is valid for a stream whose SendMsg has returned err. A message can fail shortly
// before gRPC cancels the stream, and before it closes the connection.
func Settle(call, conn context.Context, err error) {
	switch status.Code(err) {
	case codes.Canceled, codes.DeadlineExceeded:
		<-call.Done()
	case codes.Unavailable:
		if conn != nil && conn.Done() != nil {
			<-conn.Done()
		}
	}
}
