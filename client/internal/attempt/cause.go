package attempt

// This file has the errors of operations that ended because of their context.

import (
	"context"
	"errors"

	"github.com/coordd/coordd/client"
)

// EndCause returns the cause of ctx if ctx has ended, and err otherwise. If err is that of a call that
// had failed before ctx ended, the returned error also contains that failure.
func EndCause(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if cause == nil {
		return err
	}
	call, ok := errors.AsType[*client.CallError](err)
	if !ok || call.Last == nil {
		return cause
	}
	return &client.CallError{
		Method:   call.Method,
		Endpoint: call.Endpoint,
		Err:      cause,
		Last:     call.Last,
	}
}
