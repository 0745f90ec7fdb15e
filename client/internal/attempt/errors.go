package attempt

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// MayPass reports whether a call may succeed later, because the error was that of a server or
// connection that failed.
func MayPass(err error) bool {
	if errors.Is(err, client.ErrUnknownOutcome) {
		return true
	}
	if known, ok := errors.AsType[*errs.Error](err); ok {
		return known.Kind() == errs.Unavailable || known.Kind() == errs.DeadlineExceeded
	}
	call, ok := errors.AsType[*client.CallError](err)
	return ok && status.Code(call.Err) == codes.Unavailable
}

// AtLimit reports whether a call was refused because of a full store, a quota or another limit.
func AtLimit(err error) bool {
	known, isKnown := errors.AsType[*errs.Error](err)
	call, isCall := errors.AsType[*client.CallError](err)
	return errors.Is(err, errs.ErrTooManyLeases) ||
		isKnown && known.Kind() == errs.ResourceExhausted ||
		isCall && status.Code(call.Err) == codes.ResourceExhausted
}
