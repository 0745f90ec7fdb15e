package rpc

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/internal/outcome"
)

// maxKeyBytes is the maximum length of an idempotency key.
const maxKeyBytes = 255

// identified returns the context for a write of the service KV, with the id that the metadata of its call have. Other
// services ignore these metadata, since one of their calls can cause several writes.
func identified(ctx context.Context) (context.Context, error) {
	if _, ok := outcome.FromContext(ctx); ok { // a call of a batch
		return ctx, nil
	}
	if keys := metadata.ValueFromIncomingContext(ctx, headers.IdempotencyKey); len(keys) > 0 {
		if len(keys) > 1 || keys[0] == "" || len(keys[0]) > maxKeyBytes {
			return nil, errs.ErrIdempotencyKeyInvalid
		}
		return outcome.NewContext(ctx, outcome.ID{Key: keys[0]}), nil
	}
	ids := metadata.ValueFromIncomingContext(ctx, headers.Write)
	if len(ids) == 0 {
		return ctx, nil
	}
	w := new(coorddpb.WriteID)
	if len(ids) > 1 || w.UnmarshalVT([]byte(ids[0])) != nil {
		return nil, status.Errorf(codes.InvalidArgument, "coordd: the metadata %s must be one encoded WriteID", headers.Write)
	}
	return withWrite(ctx, w), nil
}

// withWrite returns the context for a write with an id, which may be nil. Unknown fields do not get into the log.
func withWrite(ctx context.Context, w *coorddpb.WriteID) context.Context {
	if w != nil {
		w = &coorddpb.WriteID{Client: w.Client, Slot: w.Slot, Sequence: w.Sequence, Origin: w.Origin, Since: w.Since}
	}
	return outcome.NewContext(ctx, outcome.ID{Write: w})
}

// Begin returns the values for the ids of writes.
func (s *callsService) Begin(context.Context, *coorddpb.BeginRequest) (*coorddpb.BeginResponse, error) {
	if n, ok := s.node.(interface {
		BeginWrites() *coorddpb.BeginResponse
	}); ok {
		return n.BeginWrites(), nil
	}
	return new(coorddpb.BeginResponse), nil
}
