package protocol

// This file carries idempotency keys of any bytes in gRPC metadata, whose text values are limited to
// printable ASCII.
//
// A key with other bytes travels in a binary entry, and the text entry is then empty. A server or a proxy that does not
// know the binary entry thus causes a refusal, and the write never runs without its key.

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/headers"
)

const binaryEntry = "coordd-idempotency-key-bin"

// EncodeIdempotencyKey returns a context with the same outgoing idempotency keys, in a form that gRPC can send.
func EncodeIdempotencyKey(ctx context.Context) context.Context {
	keys := metadata.ValueFromOutgoingContext(ctx, headers.IdempotencyKey)
	if !strings.ContainsFunc(strings.Join(keys, ""), func(r rune) bool { return r < ' ' || r > '~' }) {
		return ctx
	}
	md, _ := metadata.FromOutgoingContext(ctx) // a copy
	md.Set(headers.IdempotencyKey, "")
	md.Set(binaryEntry, keys...)
	return metadata.NewOutgoingContext(ctx, md)
}

// DecodeIdempotencyKey returns the idempotency keys of an incoming call.
func DecodeIdempotencyKey(ctx context.Context) []string {
	keys := metadata.ValueFromIncomingContext(ctx, headers.IdempotencyKey)
	if !slices.Equal(keys, []string{""}) {
		return keys
	}
	if binary := metadata.ValueFromIncomingContext(ctx, binaryEntry); len(binary) > 0 {
		return binary
	}
	return keys
}
