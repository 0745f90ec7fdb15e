// Package grpcerr converts the errors of package errs to and from gRPC status errors. Servers call
// [ToStatus] with the error of a handler, or [ToUnknown] for the services Lock and Election.
// Clients call [FromStatus] with the error of a call.
package grpcerr

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
)

// ToStatus returns the status error for err, with the code and text of [errs.Code]. If err contains
// no error of package errs but a status error, ToStatus returns that one. For nil it returns nil.
func ToStatus(err error) error { return convert(err, false) }

// ToUnknown is like ToStatus, but the errors of package errs get the code Unknown. The services
// Lock and Election of the v3 API send errors in this way.
func ToUnknown(err error) error { return convert(err, true) }

// convert implements ToStatus and, if hide is set, ToUnknown.
func convert(err error, hide bool) error {
	if err == nil {
		return nil
	}
	_, isKnown := errors.AsType[*errs.Error](err)
	if !isKnown {
		if s, ok := status.FromError(err); ok {
			return s.Err()
		}
	}
	code, text := errs.Code(err)
	if isKnown && hide {
		code = uint32(errs.Unknown)
	}
	return status.Error(codes.Code(code), text)
}

// FromStatus returns the error of package errs with the text of the status error err, regardless of
// its code. If there is none, it returns err unchanged.
//
// A status error with the code Canceled or DeadlineExceeded can come from the context of the caller
// or from the server. To distinguish them, the caller must check its context.
func FromStatus(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	if e, known := errs.FromText(s.Message()); known {
		return e
	}
	return err
}
