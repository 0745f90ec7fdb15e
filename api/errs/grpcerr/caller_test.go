package grpcerr_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
)

// Package client gets the text of the first release. Others also get the flag.
func TestForCaller(t *testing.T) {
	const first = "coordd: the response is too large: read fewer keys at a time, with a limit or RangeStream"
	for contentType, want := range map[string]string{"application/grpc+proto": first, "application/grpc": first + " (see --max-response-bytes)"} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("content-type", contentType))
		err := grpcerr.ForCaller(ctx, grpcerr.ToStatus(errs.ErrResponseTooLarge))
		if status.Convert(err).Message() != want || grpcerr.FromStatus(err) != errs.ErrResponseTooLarge {
			t.Errorf("%s: %v", contentType, err)
		}
	}
}

func TestCodeOfAFullPrefix(t *testing.T) {
	for contentType, want := range map[string]codes.Code{"application/grpc+proto": codes.FailedPrecondition, "application/grpc": codes.ResourceExhausted} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("content-type", contentType))
		err := grpcerr.ForCaller(ctx, grpcerr.ToStatus(errs.PrefixQuota("details")))
		if status.Code(err) != want || !errors.Is(grpcerr.FromStatus(err), errs.ErrPrefixQuota) {
			t.Errorf("%s: %v", contentType, err)
		}
	}
}
