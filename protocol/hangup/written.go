package hangup

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Written is a key of gRPC metadata, whose value is a revision. In the header of a relayed Hold stream, it is the
// revision at which the stream has written its owner key. In a call of Unlock, it makes the member keep a key with
// another mod revision, because a later call with the same lease uses that key.
const Written = "coordd-written"

// AnnounceWritten sets [Written] in the header of a stream, if that is relayed. Call it before the first message.
func AnnounceWritten(stream context.Context, rev int64) {
	if len(metadata.ValueFromIncomingContext(stream, Relayed)) > 0 {
		_ = grpc.SetHeader(stream, metadata.Pairs(Written, strconv.FormatInt(rev, 10))) // if it fails, so does the first message
	}
}

// WrittenOf returns the value of [Written] in a call, or 0 if there is none. ok is false if the value is no revision.
func WrittenOf(call context.Context) (rev int64, ok bool) {
	values := metadata.ValueFromIncomingContext(call, Written)
	if len(values) == 0 {
		return 0, true
	}
	rev, err := strconv.ParseInt(values[0], 10, 64)
	return rev, err == nil && rev > 0
}
