package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/protocol/hangup"
)

// relayed reports whether a proxy makes a call for its client, and will release the lock with a request.
func relayed(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, hangup.Relayed)) > 0
}

// holderContext returns the context for a Hold stream, and a function that releases it. The end of a relayed stream
// gets a cause, so that it releases no lock: the proxy may have ended the stream without the knowledge of its client.
func holderContext(stream context.Context) (context.Context, func()) {
	if !relayed(stream) {
		return stream, func() {}
	}
	ctx, end := context.WithCancelCause(context.WithoutCancel(stream))
	unhook := context.AfterFunc(stream, func() {
		if hangup.ByClient(stream) {
			end(errEndedByProxy)
		} else {
			end(context.Cause(stream))
		}
	})
	return ctx, func() { unhook(); end(nil) }
}

// errEndedByProxy has the code that metrics and the audit log show for other canceled streams.
var errEndedByProxy = status.Error(codes.Canceled, "the proxy has ended the stream")

// errLossRelayed ends a relayed stream after a loss that may be a guess, and keeps the member from releasing the lock.
// A member that is cut off does not see that the proxy has left it, and that the holder follows its key elsewhere.
var errLossRelayed = errors.New("rpc: the proxy releases the lost lock")
