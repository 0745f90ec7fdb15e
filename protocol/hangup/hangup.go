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
