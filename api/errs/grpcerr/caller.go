package grpcerr

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
)

// ForCaller returns a status error in the form that the caller of an incoming call recognizes.
// Package client, which names its codec in the content type, gets no [errs.ResponseLimit]. Its first
// release compares whole texts, and later ones add that part themselves.
func ForCaller(ctx context.Context, err error) error {
	s := status.Convert(err)
	text, found := strings.CutSuffix(s.Message(), errs.ResponseLimit)
	if found && slices.Contains(metadata.ValueFromIncomingContext(ctx, "content-type"), "application/grpc+proto") {
		return status.Error(s.Code(), text)
	}
	return err
}
