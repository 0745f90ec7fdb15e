package grpcerr

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
)

// ForCaller returns a status error in the form that the caller of an incoming call recognizes.
// Package client, which names its codec in the content type, gets no [errs.ResponseLimit]. Its first
// release compares whole texts, and later ones add that part themselves. It gets [errs.ErrPrefixQuota]
// with the code FailedPrecondition. After an unknown text with another code, release 0.3 assumes that
// the write may have been applied, and repeats its locks for ever.
func ForCaller(ctx context.Context, err error) error {
	s := status.Convert(err)
	text, limited := strings.CutSuffix(s.Message(), errs.ResponseLimit)
	full := strings.HasPrefix(text, errs.ErrPrefixQuota.Error())
	switch {
	case !limited && !full,
		!slices.Contains(metadata.ValueFromIncomingContext(ctx, "content-type"), "application/grpc+proto"):
		return err
	case full:
		return status.Error(codes.FailedPrecondition, text)
	}
	return status.Error(s.Code(), text)
}
